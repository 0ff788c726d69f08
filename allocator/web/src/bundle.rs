//! The bundled web UI. `web/` has its sources, and `npm run build` there writes it.

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use flate2::read::GzDecoder;
use std::io::Read as _;

/// One file with everything in it, so that its parts are never of different builds.
const PAGE: &[u8] = include_bytes!("bundle/page.html.gz");
/// Of all sources of the web UI.
const HASH: &str = include_str!("bundle/hash.txt");

/// What names the build.
pub(super) const fn hash() -> &'static str {
    HASH.trim_ascii()
}

/// Whether somebody asks for a page: browsers name its type, other programs take anything.
pub fn is_wanted(headers: &HeaderMap) -> bool {
    let mut accepted = headers.get_all(header::ACCEPT).iter();
    accepted.any(|value| value.to_str().is_ok_and(|value| value.contains("text/html")))
}

pub fn answer(headers: &HeaderMap) -> Response {
    let tag = format!("\"{}\"", hash());
    let is = |name, part: &str| {
        headers.get_all(name).iter().any(|it| it.to_str().is_ok_and(|it| it.contains(part)))
    };
    let common = [
        (header::ETAG, tag.clone()),
        // Asks each time, so that nobody sees the web UI of an earlier release.
        (header::CACHE_CONTROL, "no-cache".to_owned()),
        (header::VARY, "accept, accept-encoding".to_owned()),
        (header::CONTENT_SECURITY_POLICY, "frame-ancestors 'none'".to_owned()),
        (header::REFERRER_POLICY, "no-referrer".to_owned()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
    ];
    if is(header::IF_NONE_MATCH, &tag) {
        return (StatusCode::NOT_MODIFIED, common).into_response();
    }
    let kind = [(header::CONTENT_TYPE, "text/html; charset=utf-8")];
    if is(header::ACCEPT_ENCODING, "gzip") {
        return (common, kind, [(header::CONTENT_ENCODING, "gzip")], PAGE).into_response();
    }
    let mut plain = Vec::new();
    match GzDecoder::new(PAGE).read_to_end(&mut plain) {
        Ok(_) => (common, kind, plain).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_tls::Fingerprint;
    use std::{fs, path::Path};

    /// All files below a folder, in the order of their names.
    fn files(folder: &Path, found: &mut Vec<std::path::PathBuf>) {
        for entry in fs::read_dir(folder).unwrap().flatten() {
            match entry.path() {
                path if path.is_dir() => files(&path, found),
                path => found.push(path),
            }
        }
    }

    #[test]
    fn the_built_page_is_as_new_as_its_sources() {
        let web = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui");
        let mut sources = vec![web.join("build.mjs"), web.join("package-lock.json")];
        files(&web.join("src"), &mut sources);
        sources.sort();
        let all: Vec<u8> = sources.iter().flat_map(|path| fs::read(path).unwrap()).collect();
        let advice = "the page is older than ui/: run `npm ci && npm run build` there, and commit";
        assert_eq!(hash(), Fingerprint::of(&all).to_string(), "{advice}");
        let mut page = String::new();
        GzDecoder::new(PAGE).read_to_string(&mut page).unwrap();
        assert!(page.contains(hash()), "{advice}");
    }
}
