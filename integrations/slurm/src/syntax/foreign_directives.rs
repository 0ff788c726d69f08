//! The `#PBS` and `#BSUB` lines of a script, which `sbatch` reads unless it has `--ignore-pbs`.

use super::script::words;

/// Flags with a value, and the options that they stand for.
const PBS: [(&str, &str); 9] = [
    ("-A", "account"),
    ("-a", "begin"),
    ("-e", "error"),
    ("-J", "array"),
    ("-M", "mail-user"),
    ("-N", "job-name"),
    ("-o", "output"),
    ("-q", "partition"),
    ("-t", "array"),
];
const BSUB: [(&str, &str); 7] = [
    ("-cwd", "chdir"),
    ("-e", "error"),
    ("-J", "job-name"),
    ("-M", "mem-per-cpu"),
    ("-n", "ntasks"),
    ("-o", "output"),
    ("-q", "partition"),
];
/// The names in `#PBS -l` and `#PBS -W`.
const PBS_RESOURCES: [(&str, &str); 11] = [
    ("depend", "dependency"),
    ("mem", "mem"),
    ("mpiprocs", "ntasks-per-node"),
    ("naccelerators", "gpus"),
    ("ncpus", "mincpus"),
    ("nice", "nice"),
    ("nodes", "nodes"),
    ("pmem", "mem-per-cpu"),
    ("ppn", "ntasks-per-node"),
    ("select", "nodes"),
    ("walltime", "time"),
];

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ForeignDirectives {
    pub(crate) options: Vec<(&'static str, String)>,
    pub(crate) ignored: Vec<String>,
}

impl ForeignDirectives {
    pub(crate) fn of(script: &[u8]) -> Self {
        let mut found = Self::default();
        for line in super::script::header(script) {
            let Some(prefix) =
                ["#PBS", "#BSUB"].into_iter().find(|it| line.starts_with(it.as_bytes()))
            else {
                continue;
            };
            let Some(words) = words(&line[prefix.len()..]) else {
                found.ignored.push(line.escape_ascii().to_string());
                continue;
            };
            let mut words = words.iter().map(|word| word.to_string_lossy()).peekable();
            while let Some(word) = words.next() {
                match words.next_if(|next| !next.starts_with('-')) {
                    Some(value) => found.add(prefix, &word, &value),
                    None => {
                        let (flag, value) = word.split_at(word.ceil_char_boundary(2));
                        found.add(prefix, flag, value);
                    }
                }
            }
        }
        found
    }

    fn add(&mut self, prefix: &str, flag: &str, value: &str) {
        match (prefix, flag) {
            // Both are the default.
            ("#PBS", "-j" | "-V") => {}
            ("#PBS", "-h") => self.options.push(("hold", String::new())),
            ("#PBS", "-v") => self.options.push(("export", format!("ALL,{value}"))),
            ("#PBS", "-l" | "-W") => {
                for resource in value.split(',') {
                    let has_parts =
                        resource.starts_with("nodes=") || resource.starts_with("select=");
                    for part in resource.split(|letter| has_parts && letter == ':') {
                        let (name, value) = part.split_once('=').unwrap_or((part, ""));
                        self.translate(&PBS_RESOURCES, &format!("#PBS {flag}"), name, value);
                    }
                }
            }
            ("#PBS", _) => self.translate(&PBS, prefix, flag, value),
            // Hours and minutes, or minutes.
            (_, "-W") => self.options.push(("time", format!("{value}:00"))),
            _ => self.translate(&BSUB, prefix, flag, value),
        }
    }

    fn translate(&mut self, table: &[(&str, &'static str)], prefix: &str, name: &str, value: &str) {
        match table.iter().find(|(foreign, _)| *foreign == name) {
            Some((_, option)) => self.options.push((option, value.to_owned())),
            None => self.ignored.push(format!("{prefix} {}", name.escape_debug())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_directive_is_translated_or_named() {
        let found = ForeignDirectives::of(b"#!/bin/sh\n#PBS -t1-3 -V -r n\n#PBS -l walltime=1:00:00,nodes=1:ppn=2:ib\n#BSUB -W 1:30\n");
        let options: Vec<_> =
            found.options.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(
            options.join(" "),
            "array=1-3 time=1:00:00 nodes=1 ntasks-per-node=2 time=1:30:00"
        );
        assert_eq!(found.ignored, ["#PBS -r", "#PBS -l ib"]);
    }
}
