//! Creates a job's specification from the flags of `headroom run` and `headroom gang`.

use super::{
    architecture,
    args::{Mode, RunArgs, TaskArgs},
    lines, repetition, requirements, rows, virtual_env,
};
use crate::{
    amount::{self, Cpus, Memory},
    client::Client,
    commands::{exec::session::Streams, job::results},
    constraint, duration,
    failure::Failure,
    inputs::{
        self, folder, store,
        upload::{self, Upload},
    },
    render::{
        outcome::Hints,
        output::{self, Output},
        table,
    },
    user::{current_user, default_user},
};
use headroom_agent_runtime::containers::local_proof;
use headroom_proto::{
    jobs::{JOB_TOKEN_VARIABLE, NO_LIMIT_MIB, RUN_PREFIX, in_directory},
    v1::{
        Checkpointing, Command, Constraint, ConstraintGroup, FrameworkInfo, Job, JobTask,
        Resources, SubmitJobRequest, TaskInfo, Uri, Wanted,
    },
};
use std::{
    collections::BTreeMap,
    env,
    hash::{BuildHasher, Hasher, RandomState},
    io,
    path::Path,
    time::Duration,
};

/// How long a detached task goes on without this command: 100 years, which means for ever.
const DETACHED_LEASE: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Waits, and exits on SIGTERM and SIGALRM also as the first process of a container.
const HOLD_PLACE: &str = "trap 'exit 0' TERM ALRM; while :; do sleep 86400 & wait $! || exit; done";
/// The file with the task's standard input, beside its `stdout` and `stderr`.
const STDIN: &str = "stdin";

/// The parts of a job's specification.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) task_id: String,
    pub(crate) mode: Mode,
    pub(crate) wanted: Resources,
    pub(crate) ports: u32,
    /// Without its job.
    pub(crate) framework: FrameworkInfo,
    /// Without its tasks.
    pub(crate) job: Job,
    /// How often and when the task starts.
    pub(crate) policy: JobTask,
    /// Its files get into many sandboxes.
    pub(crate) is_repeated: bool,
    pub(super) uploads: Vec<Upload>,
    image_archive: Option<Upload>,
    /// Without sizes, it gets those that its last runs needed.
    pub(super) learns_size: bool,
    /// Of `run -it`.
    pub(super) streams: Option<Streams>,
    /// What is said of a queued job, after its name.
    pub(super) remark: Option<String>,
    /// Without its specification.
    pub(super) sweep: SubmitJobRequest,
    /// What the folders of `--dir` leave out.
    omissions: Vec<String>,
    reads_input: bool,
    pub(crate) hints: Hints,
    pub(crate) task: TaskInfo,
}

impl Plan {
    pub(crate) fn of(args: &RunArgs) -> Result<Self, Failure> {
        let mut plan = Self::of_task(args.name.as_deref(), args.mode(), &args.task)?;
        if args.task.revocable && args.task.docker.ports() > 0 {
            let text = "lent tasks cannot publish ports; leave out --revocable, or use --ports with --network host";
            return Err(Failure::Usage(text.to_owned()));
        }
        if let Some(path) = &args.each_line {
            let command = plan.task.command.get_or_insert_default();
            command.argv = lines::command(std::mem::take(&mut command.argv))?;
            plan.sweep.lines = lines::read(path)?;
        }
        if let Some(path) = &args.each_row {
            (plan.sweep.columns, plan.sweep.rows) =
                rows::read(path, &args.task.command, &plan.framework.outputs)?;
        }
        (plan.policy.always, plan.policy.retries) =
            (args.restart, args.retries.unwrap_or_default());
        let interval_ms = args.checkpoint_interval.map_or(0, duration::millis);
        plan.policy.checkpoint =
            args.checkpoint.clone().map(|directory| Checkpointing { directory, interval_ms });
        plan.task.warning = args.signal;
        // What a user has typed cannot be repeated.
        plan.policy.no_requeue |= args.streams.are_wanted();
        plan.policy.no_requeue &= args.task.no_requeue || !args.starts_again();
        plan.is_repeated = args.runs_many_times() || args.starts_again();
        plan.streams = args.streams.are_wanted().then_some(args.streams);
        plan.learns_size = args.name.is_some() && !args.restart && plan.streams.is_none();
        plan.remark = repetition::plan(
            &mut plan.policy,
            args,
            plan.sweep.lines.len() + plan.sweep.rows.len(),
        )?;
        Ok(plan)
    }

    /// Has the allocator keep the task's files. The sandboxes of a repeated task keep only what it has changed, and its
    /// results.
    pub(crate) async fn store_inputs(
        &mut self,
        client: &Client,
        output: Output,
    ) -> Result<(), Failure> {
        // A glob is not meant to match inputs.
        let is_temporary = self.is_repeated
            || self.framework.outputs.iter().any(|it| headroom_jobs::rows::is_glob(it));
        for omission in self.omissions.iter().filter(|_| !output.json) {
            output::note(format_args!("headroom: {}", table::clean(omission)));
        }
        let archive = store::store(self.image_archive.as_slice(), client).await?.pop();
        if let Some((image, archive)) = self.task.image_mut().zip(archive) {
            image.reference = archive.value;
        }
        let uris = store::store(&self.uploads, client).await?;
        let outputs = &self.framework.outputs;
        let uris = uris
            .into_iter()
            .map(|uri| if is_temporary { results::temporary(uri, outputs) } else { uri });
        self.task.command.get_or_insert_default().uris.extend(uris);
        Ok(())
    }

    /// The task's name is invented if it has none.
    pub(crate) fn of_task(
        name: Option<&str>,
        mode: Mode,
        args: &TaskArgs,
    ) -> Result<Self, Failure> {
        check_limits(args)?;
        let user = args.user.clone().unwrap_or_else(current_user);
        let in_docker = args.docker.image.is_some();
        let task_id = name.map_or_else(|| invent_name(named_after(args)), str::to_owned);
        let ports = args.ports.unwrap_or(args.docker.ports());
        args.docker.check(ports).map_err(Failure::Usage)?;
        let (mut uploads, omissions) = inputs::of_flags(&args.uploads, &args.folders)?;
        let describe = |file| requirements::describe(file, args.folders.first(), &mut uploads);
        let requirements = args.requirements.as_deref().map(describe).transpose()?;
        let (uploads, mut argv) = with_program(args, uploads)?;
        let mut constraints = args.constraints.clone();
        constraints.extend(
            argv.first().and_then(|it| architecture::constraint(it, &uploads, &args.constraints)),
        );
        if args.stdin {
            let line = format!("exec \"$0\" \"$@\" <{STDIN}");
            argv.splice(0..0, ["/bin/sh".into(), "-c".into(), line]);
        }
        let framework = FrameworkInfo {
            name: format!("{RUN_PREFIX}{task_id}"),
            role: args.role.clone(),
            user: user.clone(),
            accepts_revocable: args.revocable,
            only_revocable: args.revocable,
            says_wants: true,
            // The framework needs only the requested resources.
            gpu_resources: true,
            region_aware: false,
            constraints: constraint::group(&constraints, in_docker),
            outputs: [&args.outputs[..], &args.optional_outputs].concat(),
            optional_outputs: args.optional_outputs.clone(),
            login: current_user(),
            request_id: uuid::Uuid::new_v4().as_u64_pair().1,
            priority: args.priority.into(),
            ..FrameworkInfo::default()
        };
        let command = Command {
            shell: String::new(),
            argv,
            environment: of(args),
            // The user of this command does not exist in an image.
            user: if in_docker { args.user.clone().unwrap_or_default() } else { user },
            uris: args.uris.iter().cloned().map(uri).collect(),
            requirements,
            ..Command::default()
        };
        let is_named = |name: &&String| args.env.iter().any(|(named, _)| named == *name);
        let inherited =
            command.environment.keys().filter(|name| !is_named(name)).cloned().collect();
        let mut task = TaskInfo {
            task_id: task_id.clone(),
            resources: None,
            command: Some(command),
            limit_cpus: args.limit_cpus.map(Cpus::cpus),
            limit_memory_mib: args
                .limit_memory
                .map(Memory::mib)
                .or(args.takes_all().then_some(NO_LIMIT_MIB)),
            kill_grace_ms: Some(duration::millis(args.grace)),
            container: args.docker.container().or_else(|| args.sandbox_image.container()),
            max_completion_ms: args.max_time.map(duration::millis),
            accepts_isolation: !nix::unistd::geteuid().is_root(),
            ..TaskInfo::default()
        };
        if let Some(image) = task.image_mut() {
            // This machine's PATH would hide the image's programs.
            image.default_variables = inherited;
        }
        let lease = match mode {
            Mode::Foreground => Some(args.away),
            Mode::Detached => Some(DETACHED_LEASE),
            Mode::Queued => None,
        };
        Ok(Plan {
            task_id,
            mode,
            wanted: args.resources(),
            ports,
            framework,
            job: Job {
                lease_ms: lease.map(duration::millis),
                secrets: args
                    .secrets
                    .iter()
                    .map(|name| name.trim().to_owned())
                    .filter(|name| !name.is_empty())
                    .collect(),
                opens_all_jobs: args.manage_jobs,
                ..Job::default()
            },
            policy: JobTask {
                no_requeue: args.no_requeue || mode == Mode::Detached,
                has_default_memory: args.memory.is_none(),
                ..JobTask::default()
            },
            is_repeated: false,
            hints: Hints::OF_RUN,
            uploads,
            image_archive: args.sandbox_image.archive()?,
            learns_size: false,
            streams: None,
            remark: None,
            sweep: SubmitJobRequest::default(),
            omissions,
            reads_input: args.stdin,
            task,
        })
    }

    /// Without `--user`, takes a user that the caller may run tasks as.
    pub(crate) async fn choose_user(
        &mut self,
        args: &TaskArgs,
        client: &Client,
    ) -> Result<(), Failure> {
        if args.user.is_none() {
            self.framework.user = default_user(client).await?;
            let named = self.task.command.iter_mut().filter(|command| !command.user.is_empty());
            named.for_each(|command| command.user.clone_from(&self.framework.user));
        }
        Ok(())
    }

    /// Has the task run on one node only, in a directory there.
    pub(super) fn stay(&mut self, node: Constraint, directory: String) {
        match self.framework.constraints.first_mut() {
            Some(group) => group.constraints.push(node),
            None => self.framework.constraints = vec![ConstraintGroup { constraints: vec![node] }],
        }
        self.task.accepts_isolation = false;
        let Some(command) = &mut self.task.command else { return };
        command.argv.splice(0..0, in_directory(directory));
        // Without it a node that only lends isolates the task, and says so if that makes it fail.
        let proof = local_proof::own().map(|proof| (local_proof::VARIABLE.to_owned(), proof));
        command.environment.extend(proof);
    }

    /// Has the task only hold its place. Returns the command, which somebody runs there.
    pub(super) fn hold_place(&mut self) -> Vec<String> {
        let command = self.task.command.get_or_insert_default();
        command.shell = HOLD_PLACE.to_owned();
        std::mem::take(&mut command.argv)
    }

    /// The task writes both outputs to one place, so its lines keep their order.
    pub(crate) fn join_outputs(&mut self) {
        self.task.command.iter_mut().for_each(|command| command.one_output = true);
    }

    /// Stores the standard input for the task. It can be read only once, so all else is checked before.
    pub(crate) fn read_input(&mut self) -> Result<(), Failure> {
        if self.reads_input {
            self.uploads.push(Upload::of_input(STDIN, io::stdin().lock()).map_err(|error| {
                let message = format!("{error}; TMPDIR names the directory that it needs space in");
                Failure::Call { action: "cannot store the standard input", message }
            })?);
        }
        Ok(())
    }

    pub(super) fn argv(&self) -> &[String] {
        self.task.command.as_ref().map_or(&[], |command| &command.argv)
    }

    pub(crate) fn submission(&self) -> SubmitJobRequest {
        let (name, resources) = (self.task_id.clone(), Some(self.wanted.clone()));
        let wanted = Some(Wanted { name, resources, ports: self.ports, ..Wanted::default() });
        let tasks = vec![JobTask { task: Some(self.task.clone()), wanted, ..self.policy.clone() }];
        let job = Some(Job { tasks, ..self.job.clone() });
        let specification = Some(FrameworkInfo { job, ..self.framework.clone() });
        SubmitJobRequest { specification, ..self.sweep.clone() }
    }
}

/// All uploads, and the command's arguments with the program's path in the sandbox.
fn with_program(
    args: &TaskArgs,
    mut uploads: Vec<Upload>,
) -> Result<(Vec<Upload>, Vec<String>), Failure> {
    let mut words = args.command.clone();
    let brings_program = args.is_in_image() || !args.uris.is_empty() || !args.folders.is_empty();
    let is_here = !brings_program && !args.here;
    let program = words.first().filter(|_| !args.is_in_image());
    if let Some(uploaded) =
        program.and_then(|program| virtual_env::uploaded_program(program, &uploads))
    {
        words.splice(..1, uploaded);
    } else if let Some(program) = words.first_mut().filter(|_| is_here) {
        if let Some(place) = folder::in_its_tree(program) {
            *program = place;
        } else if let Some((upload, word)) = Upload::of_command(program) {
            *program = word;
            uploads.push(upload);
        }
    }
    let uploads = upload::distinct(uploads, args.stdin.then_some(STDIN)).map_err(Failure::Usage)?;
    if args.stdin && words.is_empty() && args.is_in_image() {
        return Err(Failure::Usage("--stdin needs a COMMAND, also with --image".to_owned()));
    }
    Ok((uploads, words))
}

fn uri(value: String) -> Uri {
    Uri { value, ..Uri::default() }
}

fn check_limits(args: &TaskArgs) -> Result<(), Failure> {
    let needs = args.resources();
    if let Some(limit) = args.limit_cpus.filter(|limit| limit.cpus() < needs.cpus) {
        let text = format!("--limit-cpus {limit} is less than --cpus {}", needs.cpus);
        return Err(Failure::Usage(text));
    }
    if let Some(limit) = args.limit_memory.filter(|limit| limit.mib() < needs.memory_mib) {
        let needs = amount::memory(needs.memory_mib);
        let text = format!("--limit-memory {limit} is less than --memory {needs}");
        return Err(Failure::Usage(text));
    }
    Ok(())
}

/// The name of the command's program, or the last part of the image's name without its tag.
pub(super) fn named_after(args: &TaskArgs) -> &str {
    let image =
        args.docker.image.as_deref().or(args.sandbox_image.reference.as_deref()).map(|image| {
            let last = image.rsplit('/').next().unwrap_or(image);
            last.split([':', '@']).next().unwrap_or(last)
        });
    image.or(args.command.first().map(String::as_str)).unwrap_or_default()
}

/// Creates a name from the program's name and a random number, such as `sleep-3f9a01`.
pub(crate) fn invent_name(program: &str) -> String {
    const LONGEST: usize = 40;
    let stem = Path::new(program).file_name().map(|n| n.to_string_lossy().into_owned());
    let stem: String = stem
        .unwrap_or_default()
        .chars()
        .map(|c| if c.is_alphanumeric() || "._-".contains(c) { c } else { '-' })
        .take(LONGEST)
        .collect();
    let stem = if stem.is_empty() { "task".into() } else { stem };
    // The system seeds RandomState. This suffices for a name and needs no other dependency.
    let random = RandomState::new().build_hasher().finish() & 0xff_ffff;
    format!("{stem}-{random:06x}")
}

/// Variables that a shell sets for itself.
const OF_SHELLS: [&str; 4] = ["_", "OLDPWD", "PWD", "SHLVL"];
/// The beginning of functions that bash exports.
const FUNCTION: &str = "BASH_FUNC_";

pub(super) fn of(args: &TaskArgs) -> BTreeMap<String, String> {
    let all = env::vars_os().filter(|_| args.here || args.env_all);
    // Others could not be passed on.
    let all =
        all.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let is_own = |name: &str| {
        OF_SHELLS.contains(&name)
            || name.starts_with(FUNCTION)
            || name == JOB_TOKEN_VARIABLE
            || headroom_server::private_variables::is_own_secret(name)
    };
    all.filter(|(name, _)| !is_own(name)).chain(args.env.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::args::{name, tests::parse};
    use super::*;
    use crate::exit;
    use proptest::prelude::*;

    #[test]
    fn what_follows_belongs_to_the_command() {
        let args = parse(&["--cpus", "2", "--", "ls", "-l", "--cpus", "9"]).expect("a line");
        let plan = Plan::of(&args).expect("a plan");
        assert_eq!(plan.wanted.cpus, 2.0);
        assert_eq!(plan.wanted.memory_mib, 128.0);
        assert_eq!(plan.argv(), ["ls", "-l", "--cpus", "9"]);
        let without_dashes = parse(&["ls", "-l"]).expect("a line");
        assert_eq!(without_dashes.task.command, ["ls", "-l"]);
    }

    #[test]
    fn a_limit_below_the_need_is_refused() {
        for line in [["--limit-cpus=0.5", "true"], ["--limit-memory=64MiB", "true"]] {
            let args = parse(&line).expect("a line");
            let failure = Plan::of(&args).expect_err("a limit below the need");
            assert_eq!(failure.code(), exit::USAGE);
            assert!(failure.to_string().contains("--limit-"), "{failure}");
        }
    }

    #[test]
    fn a_task_is_requeued_unless_it_is_detached_or_interactive() {
        for (flags, no_requeue, has_lease) in [
            (&[][..], false, true),
            (&["--no-requeue"], true, true),
            (&["--interactive"], true, true),
            (&["--detach"], true, true),
            (&["--retries=1"], false, true),
            (&["--queue"], false, false),
            (&["--queue", "--no-requeue"], true, false),
        ] {
            let plan =
                Plan::of(&parse(&[flags, &["true"]].concat()).expect("a line")).expect("a plan");
            assert_eq!(
                (plan.policy.no_requeue, plan.job.lease_ms.is_some()),
                (no_requeue, has_lease),
                "{flags:?}"
            );
        }
    }

    #[test]
    fn published_ports_on_lent_resources_are_refused() {
        let args = parse(&["--revocable", "--docker=nginx", "--publish=80"]).expect("a line");
        assert_eq!(Plan::of(&args).expect_err("lent ports").code(), exit::USAGE);
    }

    #[test]
    fn revocable_asks_for_lent_resources_only() {
        let plan = Plan::of(&parse(&["--revocable", "true"]).expect("a line")).expect("a plan");
        assert!(plan.framework.accepts_revocable && plan.framework.only_revocable);
        let plan = Plan::of(&parse(&["true"]).expect("a line")).expect("a plan");
        assert!(!plan.framework.accepts_revocable && !plan.framework.only_revocable);
        assert_eq!(plan.job.lease_ms, Some(600_000));
    }

    proptest! {
        #[test]
        fn invented_names_are_valid(program in ".{0,300}") {
            prop_assert!(name(&invent_name(&program)).is_ok());
        }
    }
}
