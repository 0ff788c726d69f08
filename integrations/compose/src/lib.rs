//! Reads a Docker Compose project ([`mod@file`]) and translates it into the specification of a job.
//! [`tasks::job`] is the entry point.

#![forbid(unsafe_code)]

pub mod container;
pub mod file;
pub mod gpus;
mod health;
pub mod instance;
pub mod process;
pub mod spreading;
pub mod tasks;

#[cfg(test)]
mod tests {
    use crate::file::{self, Project};

    pub(crate) fn project(text: &str) -> Project {
        file::read_text("/shop".as_ref(), text).expect("a project")
    }
}
