//! What a name means that both a job and a task have.

use super::{submit, world};
use crate::descriptions;
use headroom_authorization::Principal;
use headroom_jobs::engine::{Selected, Viewer};

#[test]
fn it_is_refused_and_each_can_be_named_by_its_number() {
    let mut world = world(1);
    submit(&mut world, "part", descriptions::array(2, "hang"), None);
    submit(&mut world, "part-1", descriptions::task("part-1", "hang"), None);
    let viewer =
        Viewer { name: "root".into(), proved: String::new(), principal: Principal::Operator };
    let resolve =
        |text| world.leader.jobs.engine.resolve(&viewer, text).map_err(|it| it.to_string());
    let task = |id: &str| Ok(Selected { number: 1, task_id: Some(id.to_owned()) });
    for text in ["part-1", "root/part-1"] {
        assert!(resolve(text).is_err_and(|error| error.ends_with("write 2 or 1-1")), "{text}");
    }
    assert_eq!(resolve("2"), Ok(Selected { number: 2, task_id: None }));
    assert_eq!(resolve("1-1"), task("part-1"));
    assert_eq!(resolve("part-2"), task("part-2"));
    assert!(resolve("1-3").is_err());
}
