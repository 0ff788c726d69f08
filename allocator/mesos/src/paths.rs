//! Routes requests as Mesos does: the longest matching prefix wins, and the actor's name may
//! precede the path.

use axum::{Router, routing::MethodRouter};

/// The actor's name that clients may write before a path.
const ACTOR: &str = "/master";

/// Registers `handler` for `path` and its variants in Mesos: with a trailing slash, with further
/// segments (`/api/v1/operator`, `/slaves/ID`), and each of them after `/master`. A longer path
/// with another handler has priority.
pub fn at<S: Clone + Send + Sync + 'static>(
    router: Router<S>,
    path: &str,
    handler: &MethodRouter<S>,
) -> Router<S> {
    let prefixes = ["", ACTOR].into_iter();
    let all = prefixes.flat_map(|prefix| ["", "/", "/{*rest}"].map(|suffix| (prefix, suffix)));
    all.fold(router, |router, (prefix, suffix)| {
        router.route(&format!("{prefix}{path}{suffix}"), handler.clone())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{body::Body, http::Request, routing::any};
    use std::convert::Infallible;
    use tonic::codegen::Service;

    async fn answer(router: &mut Router, path: &str) -> String {
        let request = Request::builder().uri(path).body(Body::empty()).unwrap();
        let response: Result<_, Infallible> = router.call(request).await;
        let body = axum::body::to_bytes(response.unwrap().into_body(), 100).await.unwrap();
        String::from_utf8(body.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn the_longest_prefix_answers() {
        let router = Router::new().fallback(|| async { "none" });
        let router = at(router, "/api/v1", &any(|| async { "operator" }));
        let mut router = at(router, "/api/v1/scheduler", &any(|| async { "scheduler" }));
        for path in ["/api/v1", "/api/v1/", "/api/v1/operator", "/master/api/v1", "/api/v1/a/b"] {
            assert_eq!(answer(&mut router, path).await, "operator", "{path}");
        }
        for path in ["/api/v1/scheduler", "/api/v1/scheduler/", "/master/api/v1/scheduler"] {
            assert_eq!(answer(&mut router, path).await, "scheduler", "{path}");
        }
        for path in ["/api", "/api/v10", "/slave/api/v1"] {
            assert_eq!(answer(&mut router, path).await, "none", "{path}");
        }
    }
}
