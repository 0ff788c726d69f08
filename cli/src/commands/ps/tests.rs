//! Tests the filters and the table of `ps`.

use super::*;
use headroom_proto::v1::Usage;

fn task(name: &str, state: TaskState) -> TaskInstance {
    TaskInstance {
        task_id: name.into(),
        role: "web".into(),
        hostname: "node7".into(),
        state: state as i32,
        resources: Some(Resources { cpus: 2.0, memory_mib: 512.0, ..Default::default() }),
        usage: Some(Usage { cpus: Some(0.25), memory_mib: None }),
        ..Default::default()
    }
}

fn args() -> PsArgs {
    PsArgs {
        all: false,
        long: false,
        quiet: false,
        framework: None,
        role: None,
        node: None,
        local: LocalFlag::default(),
    }
}

#[test]
fn filters_join() {
    let running = task("a", TaskState::Running);
    let ended = task("b", TaskState::Failed);
    assert!(args().wants(&running) && !args().wants(&ended));
    assert!(PsArgs { all: true, ..args() }.wants(&ended));
    let web = PsArgs { role: Some("web".into()), node: Some("node7".into()), ..args() };
    assert!(web.wants(&running));
    assert!(!PsArgs { node: Some("node8".into()), ..web }.wants(&running));
}

fn list(tasks: &[TaskInstance], all: bool, room: Option<usize>) -> String {
    let output = Output { json: false, color: false, color_errors: false };
    let show = Show { all, nodes: true, lines: Rows::default() };
    table::print(&COLUMNS, show.rows(tasks), room, output)
}

#[test]
fn a_row_shows_used_of_requested_and_a_dash_for_the_unmeasured() {
    let mut failed = task("b", TaskState::Failed);
    failed.reason = Reason::MemoryLimit as i32;
    let text = list(&[task("a", TaskState::Running), failed], false, None);
    assert!(!text.contains("NAME") && !text.contains("WAIT"), "nothing to say: {text}");
    for part in ["0.25/2", "-/512M", "it exceeded its memory limit", "web", "node7"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
    let mut sharing = TaskInstance { name: "shop".into(), ..task("d", TaskState::Running) };
    sharing.gpus = vec!["GPU-0a1b2c3d-9f".into()];
    sharing.resources = Some(Resources {
        gpus: 0.5,
        ports: vec![PortRange { first: 80, last: 81 }],
        ..Default::default()
    });
    let text = list(&[sharing], true, None);
    for part in ["0.5 of GPU-0a1b2c3d", "shop", "80-81", "WAIT"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

#[test]
fn six_long_names_can_be_told_apart_on_any_terminal() {
    let names = (1..=6).map(|at| format!("nightly-report-of-the-accounting-team-{at}"));
    let mut tasks: Vec<_> = names.map(|name| task(&name, TaskState::Running)).collect();
    tasks[0].state = TaskState::Unspecified as i32;
    tasks[0].message = "no node is free:\n5 CPUs are left".into();
    for room in [40, 80] {
        let text = list(&tasks, false, Some(room));
        let lines: Vec<_> = text.lines().skip(1).collect();
        assert_eq!(lines.len(), tasks.len(), "one line a task\n{text}");
        for (line, at) in lines.iter().zip(1..) {
            assert!(line.contains(&format!("ting-team-{at}")), "{text}");
        }
    }
    assert!(list(&tasks, false, None).contains("no node is free: 5 CPUs are left"));
}
