//! The standard streams of a step's tasks: files, labels, and one input for all.

use crate::{
    error::Error,
    node::files::{self, Outputs},
    syntax::{file_pattern::Names, options::Options},
};
use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, PipeReader, PipeWriter, Read as _, Write as _},
    os::fd::{AsFd as _, BorrowedFd},
    process::Stdio,
    sync::mpsc,
    thread,
    time::Duration,
};
use tokio::process::Command;

/// A longer line is labelled in pieces.
const MAX_LINE_BYTES: u64 = 64 << 10;
/// A process that has left its task's group may keep a pipe open for ever.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Streams<'a> {
    options: &'a Options,
    patterns: [Option<&'a str>; 2],
    outputs: Outputs,
    tasks: u32,
    inputs: Vec<PipeWriter>,
    /// Each thread that labels lines holds a sender.
    labellers: (mpsc::Sender<()>, mpsc::Receiver<()>),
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
        Self { options, patterns, outputs, tasks, inputs: Vec::new(), labellers: mpsc::channel() }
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
        command.stdout(self.output(stdout, io::stdout().as_fd(), names)?);
        command.stderr(self.output(stderr, io::stderr().as_fd(), names)?);
        Ok(())
    }

    fn output(
        &mut self,
        pattern: Option<&str>,
        own: BorrowedFd<'_>,
        names: Names<'_>,
    ) -> Result<Stdio, Error> {
        let file = open(&mut self.outputs, pattern, own, names)?;
        if !self.options.has("label") {
            return Ok(file.into());
        }
        let (reader, writer) = io::pipe().map_err(Error::io("cannot create a pipe"))?;
        let prefix =
            format!("{:>width$}: ", names.rank, width = (self.tasks - 1).to_string().len());
        let is_running = self.labellers.0.clone();
        // If the output is closed, the task notices that at its next write.
        let copy = move || drop((label(reader, &prefix, file), is_running));
        thread::Builder::new().spawn(copy).map_err(Error::io("cannot label the output"))?;
        Ok(writer.into())
    }

    /// Every task gets all input, as long as it reads.
    pub(super) fn start_input(&mut self) {
        let mut inputs = std::mem::take(&mut self.inputs);
        thread::spawn(move || {
            let mut chunk = vec![0; MAX_LINE_BYTES as usize];
            while !inputs.is_empty()
                && let Ok(length @ 1..) = io::stdin().read(&mut chunk)
            {
                inputs.retain_mut(|input| input.write_all(&chunk[..length]).is_ok());
            }
        });
    }

    pub(super) fn finish(self) {
        let (own, all_done) = self.labellers;
        drop(own);
        let _ = all_done.recv_timeout(LAST_OUTPUT_TIMEOUT);
    }
}

fn label(from: PipeReader, prefix: &str, mut to: File) -> io::Result<()> {
    let mut from = BufReader::new(from);
    loop {
        let mut line = prefix.as_bytes().to_vec();
        if (&mut from).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }
        line.extend((!line.ends_with(b"\n")).then_some(b'\n'));
        to.write_all(&line)?;
    }
}
