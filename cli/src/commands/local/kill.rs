//! `headroom kill --local`: the owner kills tasks on this node.

use headroom_agent::daemon::control::{Call, KillTask};
use headroom_agent::daemon::lending_switch;
use headroom_agent::daemon::local_tasks::LocalTask;
use headroom_agent::tasks::owners_kill;

use crate::commands::job::change;
use crate::commands::kill::{KillArgs, Ordered};
use crate::duration;
use crate::failure::Failure;
use crate::local_node::Node;
use crate::render::output::Output;

/// A borrower's grace period holds up the owner no longer than this.
const MAX_LENT_GRACE_MS: u64 = 10_000;

pub(super) async fn kill(args: &KillArgs, node: &Node, output: Output) -> Result<(), Failure> {
    let tasks = node.tasks()?;
    change::for_each(&args.tasks, output, async |name| {
        let task = find(&tasks, name, args.framework.as_deref())?;
        let own_ms =
            if task.is_lent { task.grace_ms.min(MAX_LENT_GRACE_MS) } else { task.grace_ms };
        kill_one(node, task, args.grace.map_or(own_ms, duration::millis)).await?;
        output.either(&Ordered { task_id: name, ordered: true }, || format!("killing {name}"))
    })
    .await
}

fn find<'a>(
    tasks: &'a [LocalTask],
    name: &str,
    framework: Option<&str>,
) -> Result<&'a LocalTask, Failure> {
    let is_meant =
        |task: &&LocalTask| task.id == name && framework.is_none_or(|it| it == task.framework);
    match tasks.iter().filter(is_meant).collect::<Vec<_>>()[..] {
        [task] => Ok(task),
        [] => Err(Failure::NotFound {
            kind: "task on this node",
            name: name.into(),
            next: "`headroom ps --local` lists them".into(),
        }),
        ref several => {
            let frameworks: Vec<_> = several
                .iter()
                .map(|task| format!("{} ({})", task.framework, task.person))
                .collect();
            Err(Failure::Usage(format!(
                "several tasks are named {name}; add --framework with one of {}",
                frameworks.join(", ")
            )))
        }
    }
}

async fn kill_one(node: &Node, task: &LocalTask, grace_ms: u64) -> Result<(), Failure> {
    let Ok(Some(_lock)) = lending_switch::lock_unless_agent_runs(&node.state_dir) else {
        let kill = KillTask { handle: task.order.handle, is_lent: task.is_lent, grace_ms };
        return node.call(Call::Kill(kill)).await.map(drop);
    };
    task.kill_without_agent(&owners_kill(task.is_lent, Some(grace_ms)))
        .map_err(|error| Failure::Call { action: "cannot kill it", message: error.to_string() })
}
