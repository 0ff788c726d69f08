//! The notations of Slurm's command line and output. Nothing here does I/O.

pub(crate) mod columns;
pub(crate) mod file_pattern;
pub(crate) mod foreign_directives;
pub(crate) mod hostlist;
pub(crate) mod job_id;
pub(crate) mod options;
pub(crate) mod script;
pub(crate) mod time;
pub(crate) mod values;
