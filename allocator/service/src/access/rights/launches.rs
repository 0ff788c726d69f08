//! Whether a framework's tasks run as a user that it may use, and in Docker only if it may do so. Tasks
//! of callers from other machines are confined.

use super::uid_of;
use headroom_allocator_core::{
    accept::{AcceptActions, RequestedTask},
    executor::Executor,
};
use headroom_authorization::{Account, Action, Denied, Principal};
use headroom_proto::v1;
use headroom_server::users;
use prost::Message as _;
use std::{path::Path, sync::Arc};

/// Who launches.
pub(super) struct Launcher<'a> {
    pub(super) principal: &'a Principal,
    /// Whoever may write to this socket may run containers.
    pub(super) docker_socket: &'a Path,
    /// The user of tasks that name none.
    pub(super) framework_user: &'a str,
    /// The framework's roles.
    pub(super) roles: &'a [String],
}

/// Gives each launch that is not allowed its reason. Of a group all get it.
fn deny(actions: &mut AcceptActions, denied: impl Fn(&RequestedTask) -> Option<Denied>) {
    let singles = actions.launches.iter_mut().map(std::slice::from_mut);
    for group in singles.chain(actions.groups.iter_mut().map(Vec::as_mut_slice)) {
        let Some(denied) = group.iter().find_map(|(launch, _)| denied(launch)) else { continue };
        for (launch, _) in group {
            launch.fault.get_or_insert(denied.to_string());
        }
    }
}

/// Denies the launches with a URI that `check` refuses.
pub(super) fn check_files(actions: &mut AcceptActions, check: impl Fn(&str) -> Result<(), Denied>) {
    deny(actions, |launch| {
        let payloads =
            launch.executor.iter().map(|executor| &executor.payload).chain([&launch.payload]);
        let mut tasks = payloads.filter_map(|payload| v1::TaskInfo::decode(&**payload).ok());
        tasks.find_map(|task| task.inputs().find_map(|uri| check(uri).err()))
    });
}

pub(super) fn check(launcher: &Launcher<'_>, actions: &mut AcceptActions) {
    for (launch, _) in actions.launches.iter_mut().chain(actions.groups.iter_mut().flatten()) {
        restrict(launcher, &mut launch.payload);
        if let Some(executor) = &mut launch.executor {
            restrict(launcher, &mut Arc::make_mut(executor).payload);
        }
    }
    deny(actions, |launch| launch_is_allowed(launcher, launch).err());
}

fn launch_is_allowed(launcher: &Launcher<'_>, launch: &RequestedTask) -> Result<(), Denied> {
    launcher.roles.iter().try_for_each(|role| launcher.principal.may(Action::UseRole(role)))?;
    is_allowed(launcher, &launch.payload)?;
    let executor = launch.executor.as_deref();
    executor.map_or(Ok(()), |Executor { payload, .. }| is_allowed(launcher, payload))
}

/// Adds what follows from who launches a task. What can't be decoded is denied afterwards.
fn restrict(launcher: &Launcher<'_>, payload: &mut Vec<u8>) {
    let Ok(mut info) = v1::TaskInfo::decode(&**payload) else { return };
    info.principal = launcher.principal.named().map(|named| named.name.clone());
    info.confined |= info.principal.is_some();
    if info.container.is_some() && use_docker(launcher.principal, launcher.docker_socket).is_err() {
        info.avoid_docker();
    }
    *payload = info.encode_to_vec();
}

/// Reads the bytes that the agent will get, so no API or conversion can pass on what was not checked.
fn is_allowed(launcher: &Launcher<'_>, payload: &[u8]) -> Result<(), Denied> {
    let info = v1::TaskInfo::decode(payload).map_err(|_| Denied::Unknown)?;
    if info.container.is_some() && info.image().is_none() {
        // The users in there are the image's.
        return use_docker(launcher.principal, launcher.docker_socket);
    }
    if !info.volumes.is_empty() {
        launcher.principal.may(Action::Mount)?;
    }
    let health = info.health_check.and_then(|health| health.check);
    let checks = [info.check, health].into_iter().flatten().filter_map(|check| match check.kind {
        Some(v1::check::Kind::Command(command)) => Some(command.user),
        _ => None,
    });
    let named = info.command.map(|command| command.user).into_iter().chain(checks);
    for name in named {
        let name = if name.is_empty() { launcher.framework_user } else { &name };
        if !name.is_empty() {
            run_as(launcher.principal, name)?;
        }
    }
    Ok(())
}

pub(super) fn use_docker(principal: &Principal, socket: &Path) -> Result<(), Denied> {
    let has_socket = principal.own_user().is_some_and(|user| users::may_write(user.uid, socket));
    principal.may(Action::UseDocker { has_socket })
}

/// Whether the caller may run something as this user. Mesos' rules name users, and `0` is also `root`.
pub(super) fn run_as(principal: &Principal, name: &str) -> Result<(), Denied> {
    let uid = uid_of(name);
    principal.may(Action::RunAs(Account { name, uid }))?;
    let has_rules = principal.named().is_some_and(|named| named.acls.is_some());
    match uid.filter(|_| has_rules).map(users::name_of) {
        Some(usual) if usual != name => principal.may(Action::RunAs(Account { name: &usual, uid })),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_authorization::{Named, User, grant::Grant};

    fn user(uid: u32) -> Principal {
        Principal::User(User { uid, name: uid.to_string(), ..User::default() })
    }

    fn command(user: &str) -> v1::Command {
        v1::Command { user: user.to_owned(), ..v1::Command::default() }
    }

    fn check_as(user: &str) -> Option<v1::Check> {
        let kind = Some(v1::check::Kind::Command(command(user)));
        Some(v1::Check { kind, ..v1::Check::default() })
    }

    fn launch(info: &v1::TaskInfo) -> RequestedTask {
        RequestedTask { payload: info.encode_to_vec(), ..RequestedTask::default() }
    }

    fn check_as_caller(principal: &Principal, actions: &mut AcceptActions) {
        let docker_socket = Path::new("/no/such/socket");
        check(&Launcher { principal, docker_socket, framework_user: "", roles: &[] }, actions);
    }

    fn faults(uid: u32, actions: &mut AcceptActions) -> Vec<bool> {
        check_as_caller(&user(uid), actions);
        let all = actions.launches.iter().chain(actions.groups.iter().flatten());
        all.map(|(launch, _)| launch.fault.is_some()).collect()
    }

    #[test]
    fn whatever_runs_as_another_user_is_refused() {
        let task = v1::TaskInfo { command: Some(command("54321")), ..v1::TaskInfo::default() };
        let health = v1::HealthCheck { check: check_as("root"), ..v1::HealthCheck::default() };
        let docker = v1::Container { kind: None };
        let others = [
            v1::TaskInfo { command: Some(command("+0")), ..task.clone() },
            v1::TaskInfo { command: Some(command("no such user")), ..task.clone() },
            v1::TaskInfo { check: check_as("root"), ..task.clone() },
            v1::TaskInfo { health_check: Some(health), ..task.clone() },
            v1::TaskInfo { container: Some(docker), ..task.clone() },
            v1::TaskInfo { volumes: vec![v1::DockerVolume::default()], ..task.clone() },
        ];
        for other in &others {
            assert_eq!(faults(54_321, &mut vec![launch(other)].into()), [true], "{other:?}");
        }
        let plain = v1::TaskInfo { command: Some(command("")), ..task.clone() };
        let mut own = vec![launch(&task), launch(&plain)].into();
        assert_eq!(faults(54_321, &mut own), [false, false]);
        let executor = Executor { payload: others[0].encode_to_vec(), ..Executor::default() };
        let inside = RequestedTask { executor: Some(Arc::new(executor)), ..launch(&task) };
        assert_eq!(faults(54_321, &mut vec![inside].into()), [true]);
    }

    #[test]
    fn a_group_is_refused_as_a_whole() {
        let task = |user| launch(&v1::TaskInfo { command: Some(command(user)), ..<_>::default() });
        let group = vec![(task("54321"), None), (task("root"), None)];
        let mut actions = AcceptActions { groups: vec![group], ..AcceptActions::default() };
        assert_eq!(faults(54_321, &mut actions), [true, true]);
    }

    #[test]
    fn the_tasks_of_a_token_are_confined_with_their_executor() {
        let users = vec!["alice".to_owned()];
        let (name, grant) = ("spark".to_owned(), Grant { users, ..Grant::default() });
        let spark = Principal::Named(Arc::new(Named { name, grant, acls: None, scope: None }));
        let info = v1::TaskInfo { command: Some(command("alice")), ..v1::TaskInfo::default() };
        let executor = Executor { payload: info.encode_to_vec(), ..Executor::default() };
        let inside = RequestedTask { executor: Some(Arc::new(executor)), ..launch(&info) };
        let root = v1::TaskInfo { command: Some(command("root")), ..v1::TaskInfo::default() };
        let mut actions = vec![inside, launch(&root)].into();
        check_as_caller(&spark, &mut actions);
        let [(own, _), (other, _)] = &actions.launches[..] else { panic!("two launches") };
        let is_confined = |payload: &[u8]| v1::TaskInfo::decode(payload).expect("a task").confined;
        assert!(is_confined(&own.payload) && own.fault.is_none());
        assert!(own.executor.as_ref().is_some_and(|executor| is_confined(&executor.payload)));
        assert!(other.fault.as_ref().is_some_and(|fault| fault.contains("headroom grant spark")));
    }

    #[test]
    fn the_rules_of_mesos_are_about_each_task_however_it_names_its_user() {
        let rules = r#"{"run_tasks": [
            {"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}"#;
        let acls = Some(Arc::new(serde_json::from_str(rules).expect("rules")));
        let named = Named { name: "spark".to_owned(), acls, ..Named::default() };
        let spark = Principal::Named(Arc::new(named));
        let faulty = |user: &str, framework_user| {
            let info = v1::TaskInfo { command: Some(command(user)), ..v1::TaskInfo::default() };
            let docker_socket = Path::new("/no/such/socket");
            let launcher =
                Launcher { principal: &spark, docker_socket, framework_user, roles: &[] };
            launch_is_allowed(&launcher, &launch(&info)).is_err()
        };
        assert!(faulty("root", "") && faulty("0", "") && faulty("+0", "") && faulty("", "root"));
        assert!(!faulty("54321", "root") && !faulty("", "54321"));
    }
}
