//! The GPUs of services. Under Docker Compose all services can use the same ones; here each has its own.

use crate::file::Project;
use headroom_proto::v1::{AgentState, Job, JobTask, Resources};

/// Gives the instances that ask for `all` equal parts of what the largest node has left, and at least one each.
pub fn divide(job: &mut Job, project: &Project, nodes: &[AgentState]) {
    let asks_for_all = |one: &JobTask| {
        let service = project.services.iter().find(|service| service.name == one.service);
        service.and_then(|service| service.gpus.as_ref()).is_some_and(|gpus| gpus.count.is_none())
    };
    let most = nodes.iter().filter_map(|node| Some(node.total.as_ref()?.gpus)).fold(0.0, f64::max);
    let (all, counted): (Vec<_>, Vec<_>) = job.tasks.iter_mut().partition(|one| asks_for_all(one));
    let taken: f64 = counted.into_iter().filter_map(resources).map(|it| it.gpus).sum();
    let each = ((most - taken) / all.len().max(1) as f64).floor().max(1.0);
    all.into_iter().filter_map(resources).for_each(|resources| resources.gpus = each);
}

fn resources(one: &mut JobTask) -> Option<&mut Resources> {
    one.wanted.as_mut()?.resources.as_mut()
}

/// A sentence, if the nodes have fewer GPUs than the job needs.
pub fn shortage(job: &Job, nodes: &[AgentState]) -> Option<String> {
    let wanted = job.tasks.iter().filter_map(|one| one.wanted.as_ref()?.resources.as_ref());
    let needed: f64 = wanted.map(|resources| resources.gpus).sum();
    let each = nodes.iter().filter_map(|node| Some(node.total.as_ref()?.gpus));
    let there = each.fold(0.0, |all, one| if job.on_one_node { one.max(all) } else { all + one });
    (needed > there).then(|| {
        format!("the services need {needed} GPUs of their own, and can get {there}; some will wait")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{tasks, tests::project};

    #[test]
    fn services_that_ask_for_all_divide_what_is_left() {
        let project = project(
            "services:\n  a: {image: i, gpus: [{count: 1}]}\n  b: {image: i, gpus: all}\n  \
             c: {image: i, runtime: nvidia}\n  d: {image: i}\n",
        );
        for (gpus, expected, is_short) in
            [(6.0, [1.0, 2.0, 2.0, 0.0], false), (1.0, [1.0, 1.0, 1.0, 0.0], true)]
        {
            let total = Some(Resources { gpus, ..Resources::default() });
            let nodes = [AgentState { total, ..AgentState::default() }];
            let mut job = tasks::job(&project, None).expect("a job");
            divide(&mut job, &project, &nodes);
            assert_eq!(shortage(&job, &nodes).is_some(), is_short);
            let given = job.tasks.iter_mut().filter_map(resources).map(|it| it.gpus);
            assert_eq!(given.collect::<Vec<_>>(), expected);
        }
    }
}
