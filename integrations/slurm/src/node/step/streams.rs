//! The standard streams of a step's tasks: files, labels, and one input for all.

use super::lines::{self, Lines, MAX_LINE_BYTES};
use crate::{
    error::Error,
    node::files::{self, Outputs},
    syntax::{
        file_pattern::{self, Names},
        options::Options,
    },
};
use std::{
    fs::File,
    io::{self, PipeWriter, Read as _, Write as _},
    os::{
        fd::{AsFd as _, BorrowedFd, OwnedFd},
        unix::fs::MetadataExt as _,
    },
    process::Stdio,
    thread,
};
use tokio::{process::Command, task::spawn_blocking};

pub(super) struct Streams<'a> {
    options: &'a Options,
    patterns: [Option<&'a str>; 2],
    outputs: Outputs,
    tasks: u32,
    inputs: Vec<PipeWriter>,
    copies: Vec<lines::Output>,
}

fn named<'a>(options: &'a Options, name: &str) -> Option<&'a str> {
    options.get(name).filter(|it| !it.eq_ignore_ascii_case("all"))
}

/// The files for standard output and error. `None`: that of `srun`.
pub(super) fn patterns(options: &Options) -> [Option<&str>; 2] {
    [named(options, "output"), named(options, "error").or(named(options, "output"))]
}

/// Whether one of these tasks reads the input of `srun`.
pub(super) fn reads_input(options: &Options, ranks: &[u32]) -> bool {
    named(options, "input").is_none_or(|text| text.parse().is_ok_and(|rank| ranks.contains(&rank)))
}

pub(super) fn open(
    outputs: &mut Outputs,
    pattern: Option<&str>,
    own: BorrowedFd<'_>,
    names: Names<'_>,
) -> Result<File, Error> {
    match pattern {
        Some(pattern) => outputs.open(pattern, names),
        None => {
            Ok(own.try_clone_to_owned().map_err(Error::io("cannot pass the output on"))?.into())
        }
    }
}

impl<'a> Streams<'a> {
    pub(super) fn new(
        options: &'a Options,
        patterns: [Option<&'a str>; 2],
        outputs: Outputs,
        tasks: u32,
    ) -> Self {
        Self { options, patterns, outputs, tasks, inputs: Vec::new(), copies: Vec::new() }
    }

    pub(super) fn connect(&mut self, command: &mut Command, names: Names<'_>) -> Result<(), Error> {
        let [stdout, stderr] = self.patterns;
        match named(self.options, "input").map(|pattern| (pattern, pattern.parse::<u32>())) {
            Some((_, Ok(rank))) => {
                command.stdin(if rank == names.rank { Stdio::inherit() } else { Stdio::null() })
            }
            Some((pattern, _)) => command.stdin(files::input(pattern, names)?),
            None if self.tasks == 1 => command.stdin(Stdio::inherit()),
            None => {
                let (reader, writer) = io::pipe().map_err(Error::io("cannot create a pipe"))?;
                self.inputs.push(writer);
                command.stdin(reader)
            }
        };
        let out = open(&mut self.outputs, stdout, io::stdout().as_fd(), names)?;
        let err = open(&mut self.outputs, stderr, io::stderr().as_fd(), names)?;
        let identity = |file: &File| file.metadata().ok().map(|it| (it.dev(), it.ino()));
        // One pipe keeps the order of a task's output and errors.
        let is_one_file = identity(&out).is_some() && identity(&out) == identity(&err);
        let out = self.output(out, stdout, names)?;
        let err = match is_one_file {
            true => out.try_clone().map_err(Error::io("cannot pass the output on"))?,
            false => self.output(err, stderr, names)?,
        };
        command.stdout(out).stderr(err);
        Ok(())
    }

    /// What a task writes to, for its output to arrive in `file`.
    fn output(
        &mut self,
        file: File,
        pattern: Option<&str>,
        names: Names<'_>,
    ) -> Result<OwnedFd, Error> {
        let next = Names { rank: names.rank + 1, ..names };
        let is_shared = self.tasks > 1
            && pattern
                .is_none_or(|it| file_pattern::expand(it, names) == file_pattern::expand(it, next));
        let width = (self.tasks - 1).to_string().len();
        let prefix = self.options.has("label").then(|| format!("{:>width$}: ", names.rank));
        if prefix.is_none() && (!is_shared || self.options.has("unbuffered")) {
            return Ok(file.into());
        }
        let (reader, writer) = io::pipe().map_err(Error::io("cannot create a pipe"))?;
        self.copies.push(lines::Output { from: reader, lines: Lines::new(prefix), to: file });
        Ok(writer.into())
    }

    /// Begins to copy. Await the result when the tasks have exited: it is ready when all their output is written.
    pub(super) fn start(self) -> Result<impl Future<Output = io::Result<()>> + use<>, Error> {
        let Self { mut inputs, copies, .. } = self;
        // Every task gets all input, as long as it reads.
        thread::spawn(move || {
            let mut chunk = vec![0; MAX_LINE_BYTES];
            while !inputs.is_empty()
                && let Ok(length @ 1..) = io::stdin().read(&mut chunk)
            {
                inputs.retain_mut(|input| input.write_all(&chunk[..length]).is_ok());
            }
        });
        let (step, running) = io::pipe().map_err(Error::io("cannot create a pipe"))?;
        let copying = spawn_blocking(move || lines::copy_all(copies, &step));
        Ok(async move {
            drop(running);
            copying.await?
        })
    }
}
