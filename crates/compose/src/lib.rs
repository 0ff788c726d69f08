//! Translates a Docker Compose project, as `headroom_jobs::compose` reads it, into the specification of a job.
//! [`tasks::job`] is the entry point.

#![forbid(unsafe_code)]

pub mod container;
pub mod gpus;
mod health;
pub mod instance;
pub mod process;
pub mod spreading;
pub mod tasks;

#[cfg(test)]
mod tests {
    use headroom_jobs::compose::{self, Project};

    pub(crate) fn project(text: &str) -> Project {
        compose::read_text("/shop".as_ref(), text).expect("a project")
    }
}
