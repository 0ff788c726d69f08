//! Quota over the wire: limits are enforced, guarantees are kept free, and both survive a restart.

use crate::support::{self, Server, config, hello, info, resources};
use headroom_allocator_service::config::{Config, RoleConfig};
use headroom_proto::v1::{self, Limit, SetQuotaRequest};
use headroom_types::resources::Amounts;

fn limit(cpus: f64) -> Option<Limit> {
    Some(Limit { cpus: Some(cpus), memory_mib: Some(1_000.0), ..Default::default() })
}

#[tokio::test]
async fn limits_bound_offers_and_guarantees_are_kept_free() {
    let dir = tempfile::tempdir().unwrap();
    let first = Server::start(dir.path()).await;
    let set = |role: &str, guarantee, limit| SetQuotaRequest {
        role: role.to_owned(),
        guarantee,
        limit,
        force: false,
    };
    let answer = first.operator().set_quota(set("batch", None, limit(1.0))).await.unwrap();
    let role = answer.into_inner();
    assert_eq!((role.guarantee, role.limit), (None, limit(1.0)));
    let web = set("web", Some(resources(2.0, 2_000.0)), None);
    first.operator().set_quota(web.clone()).await.unwrap();
    for (wrong, says) in [
        (set("a b", None, limit(1.0)), "role"),
        (set("x", Some(resources(2.0, 0.0)), limit(1.0)), "guarantee exceeds the limit"),
        (set("x", None, limit(-1.0)), "limit: cpus: -1 is negative"),
        (set("x", Some(resources(f64::NAN, 0.0)), None), "guarantee: cpus: NaN"),
    ] {
        let refused = first.operator().set_quota(wrong).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument);
        assert!(refused.message().contains(says), "{}", refused.message());
    }
    first.running.stop().await.unwrap();

    let second = Server::start(dir.path()).await;
    let _agent = second.agent(hello("n1")).await.unwrap();
    let of = |role: &str| v1::FrameworkInfo { role: role.to_owned(), ..info(role) };
    let mut batch = second.framework(of("batch")).await.unwrap();
    assert_eq!(batch.offer().await.resources.unwrap().cpus, 1.0, "no more than its limit");
    let mut other = second.framework(of("other")).await.unwrap();
    assert_eq!(other.offer().await.resources.unwrap().cpus, 1.0, "2 of 3 are kept for web");
    let late = second.framework(of("late")).await.unwrap();
    let subject = "late".to_owned();
    let why = second.operator().why(v1::WhyRequest { subject }).await.unwrap().into_inner();
    let reason = &why.agents[0].reason;
    assert!(reason.contains("the guarantees of other roles (web)"), "{reason}");
    let mut web = second.framework(of("web")).await.unwrap();
    assert_eq!(web.offer().await.resources.unwrap().cpus, 2.0);
    second.operator().set_quota(set("batch", None, None)).await.unwrap();
    let roles = second.cluster().await.roles;
    let batch = roles.iter().find(|role| role.name == "batch").unwrap();
    assert_eq!((&batch.guarantee, &batch.limit), (&None, &None));
    assert_eq!(batch.consumed.as_ref().unwrap().cpus, 1.0);
    drop(late);
    second.running.stop().await.unwrap();
}

/// E7: it was accepted, and nobody else got anything.
#[tokio::test]
async fn more_than_the_cluster_has_is_guaranteed_by_force_only() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path()).await;
    let of = |role: &str, cpus, force| SetQuotaRequest {
        role: role.to_owned(),
        guarantee: Some(resources(cpus, 0.0)),
        limit: None,
        force,
    };
    let set = async |request| server.operator().set_quota(request).await.map(|_| ());
    set(of("early", 2.0, false)).await.expect("no agent is there yet");
    let _agent = server.agent(hello("n1")).await.unwrap();
    let refused = set(of("web", 2.5, false)).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
    assert!(refused.message().contains("all agents have 4 "), "{}", refused.message());
    set(of("web", 2.0, false)).await.expect("there is as much");
    set(of("web", 2.5, true)).await.expect("by force");
    set(of("early", 1.9, false)).await.expect("less than before");
    let update = |force| {
        serde_json::json!({ "type": "UPDATE_QUOTA", "update_quota": { "force": force, "quota_configs": [
            { "role": "web", "guarantees": { "cpus": { "value": 9 } } }] } })
    };
    let address = server.running.address;
    assert_eq!(support::http::post(address, &update(false)).await.status, 409);
    assert_eq!(support::http::post(address, &update(true)).await.status, 200);
    server.running.stop().await.unwrap();
}

#[tokio::test]
async fn a_removed_quota_of_the_configuration_stays_removed() {
    let dir = tempfile::tempdir().unwrap();
    let of = |cpus: u64| {
        let guarantee = Some(Amounts::of(cpus * 1_000, 0));
        RoleConfig { guarantee, ..RoleConfig::default() }
    };
    let roles = [("eng".to_owned(), of(10)), ("eng/ads".to_owned(), of(4))].into();
    let config = Config { roles, ..config(dir.path()) };
    let server = Server::with(&config).await;
    let set = |role: &str, guarantee| SetQuotaRequest {
        role: role.to_owned(),
        guarantee,
        limit: None,
        force: false,
    };
    server.operator().set_quota(set("eng/ads", None)).await.unwrap();
    server.operator().set_quota(set("eng", Some(resources(2.0, 0.0)))).await.unwrap();
    server.running.stop().await.unwrap();

    let server = Server::with(&config).await;
    let roles = server.cluster().await.roles;
    let of = |name: &str| roles.iter().find(|role| role.name == name).unwrap().guarantee.clone();
    assert_eq!((of("eng"), of("eng/ads")), (Some(resources(2.0, 0.0)), None));
    server.running.stop().await.unwrap();
}
