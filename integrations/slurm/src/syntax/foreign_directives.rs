//! The `#PBS` and `#BSUB` lines of a script, which `sbatch` reads unless it has `--ignore-pbs`.

use super::script::words;
use crate::error::Error;

/// Flags with a value, and the options that they stand for.
const PBS: [(&str, &str); 12] = [
    ("-A", "account"),
    ("-a", "begin"),
    ("-d", "chdir"),
    ("-e", "error"),
    ("-J", "array"),
    ("-M", "mail-user"),
    ("-m", "mail-type"),
    ("-N", "job-name"),
    ("-o", "output"),
    ("-P", "account"),
    ("-q", "partition"),
    ("-t", "array"),
];
const BSUB: [(&str, &str); 12] = [
    ("-cwd", "chdir"),
    ("-e", "error"),
    ("-eo", "error"),
    ("-J", "job-name"),
    ("-M", "mem-per-cpu"),
    ("-n", "ntasks"),
    ("-o", "output"),
    ("-oo", "output"),
    ("-P", "account"),
    ("-q", "partition"),
    ("-u", "mail-user"),
    ("-U", "reservation"),
];
/// The names in `#PBS -l` and `#PBS -W`.
const PBS_RESOURCES: [(&str, &str); 12] = [
    ("depend", "dependency"),
    ("mem", "mem"),
    ("mpiprocs", "ntasks-per-node"),
    ("naccelerators", "gpus"),
    ("ncpus", "mincpus"),
    ("ngpus", "gpus-per-node"),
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

fn refused(directive: &str) -> Error {
    Error::Usage(format!(
        "Headroom does not support `{}`, and ignoring it could change the result; remove it, or write an \
         #SBATCH line and add --ignore-pbs",
        directive.trim_end().escape_debug()
    ))
}

impl ForeignDirectives {
    pub(crate) fn of(script: &[u8]) -> Result<Self, Error> {
        let mut found = Self::default();
        let first_line = script.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let interpreter =
            String::from_utf8_lossy(first_line.strip_prefix(b"#!").unwrap_or_default());
        for line in super::script::header(script) {
            let Some(prefix) =
                ["#PBS", "#BSUB"].into_iter().find(|it| line.starts_with(it.as_bytes()))
            else {
                continue;
            };
            let words = words(&line[prefix.len()..]);
            let words = words.ok_or_else(|| refused(&String::from_utf8_lossy(line)))?;
            let mut words = words.iter().map(|word| word.to_string_lossy()).peekable();
            while let Some(word) = words.next() {
                let separate = words.next_if(|next| !next.starts_with('-'));
                let (flag, value) = match &separate {
                    Some(value) => (&*word, &**value),
                    None => word.split_at(word.ceil_char_boundary(2)),
                };
                let is_read = match prefix {
                    "#PBS" => found.add_pbs(flag, value, &interpreter),
                    _ => found.add_bsub(flag, value),
                };
                if !is_read {
                    return Err(refused(&format!(
                        "{prefix} {word} {}",
                        separate.unwrap_or_default()
                    )));
                }
            }
        }
        Ok(found)
    }

    /// Returns whether it is translated or can be ignored, as does the next one.
    fn add_pbs(&mut self, flag: &str, value: &str, interpreter: &str) -> bool {
        match (flag, value) {
            // These are the default.
            ("-j" | "-V", _) => {}
            ("-S", shell) if interpreter.split_whitespace().next() == Some(shell) => {}
            // Where the output is while the job runs, and whether its ID is printed.
            ("-k" | "-z", _) => self.ignored.push(format!("#PBS {flag}")),
            ("-h", "") => self.push("hold", ""),
            ("-r", "n") => self.push("no-requeue", ""),
            ("-r", "y") => self.push("requeue", ""),
            ("-v", _) => self.push("export", &format!("ALL,{value}")),
            ("-l" | "-W", _) => return value.split(',').all(|it| self.add_resource(it)),
            _ => return self.translate(&PBS, flag, value),
        }
        true
    }

    fn add_bsub(&mut self, flag: &str, value: &str) -> bool {
        match (flag, value) {
            // Mail at the start and at the end.
            ("-B" | "-N", "") => self.ignored.push(format!("#BSUB {flag}")),
            // It is an array.
            ("-J", name) if name.contains('[') => return false,
            ("-m", hosts) => self.push("nodelist", &hosts.replace(' ', ",")),
            ("-r", "n") => self.push("no-requeue", ""),
            ("-r", "") => self.push("requeue", ""),
            // Hours and minutes, or minutes.
            ("-W", _) => self.push("time", &format!("{value}:00")),
            ("-x", "") => self.push("exclusive", ""),
            _ => return self.translate(&BSUB, flag, value),
        }
        true
    }

    /// One entry of `#PBS -l` or `#PBS -W`.
    fn add_resource(&mut self, resource: &str) -> bool {
        let has_parts = resource.starts_with("nodes=") || resource.starts_with("select=");
        resource.split(|letter| has_parts && letter == ':').all(|part| {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            self.translate(&PBS_RESOURCES, name, value)
        })
    }

    fn translate(&mut self, table: &[(&str, &'static str)], name: &str, value: &str) -> bool {
        let Some((_, option)) = table.iter().find(|(foreign, _)| *foreign == name) else {
            return false;
        };
        self.push(option, value);
        true
    }

    fn push(&mut self, option: &'static str, value: &str) {
        self.options.push((option, value.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directives_are_translated() {
        let script = b"#!/bin/sh\n#PBS -t1-3 -V -r n -S /bin/sh -k oe\n#PBS -l walltime=1:00:00,nodes=1:ppn=2\n#BSUB -W 1:30 -x";
        let found = ForeignDirectives::of(script).expect("directives");
        let options: Vec<_> =
            found.options.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(
            options.join(" "),
            "array=1-3 no-requeue= time=1:00:00 nodes=1 ntasks-per-node=2 time=1:30:00 exclusive="
        );
        assert_eq!(found.ignored, ["#PBS -k"]);
    }

    #[test]
    fn the_others_are_refused_by_name() {
        for line in [
            "#BSUB -w done(7)",
            "#BSUB -J sweep[1-10]",
            "#BSUB -R select[hipaa]",
            "#PBS -l nodes=1:ib",
            "#PBS -W umask=077",
            "#PBS -S /bin/csh",
        ] {
            let found = ForeignDirectives::of(format!("#!/bin/sh\n{line}\n").as_bytes());
            assert!(found.is_err_and(|error| error.to_string().contains(line)), "{line}");
        }
    }
}
