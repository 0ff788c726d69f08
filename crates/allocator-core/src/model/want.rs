//! What a framework wants to run.

use crate::model::request::Request;

/// A task that a framework wants to run and has no place for yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Want {
    /// The task id it will have.
    pub name: String,
    /// The role whose resources it is to hold; none: its framework has one alone.
    pub role: Option<String>,
    /// What it needs.
    pub request: Request,
}
