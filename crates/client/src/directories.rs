//! Gives jobs their submitter's working directory and home, on the nodes that share them. A marker file in each proves
//! to a node that it has the same directory, and that the submitter may write there.

use std::{env, fs, os::unix::fs::MetadataExt as _, path::Path};

use headroom_proto::{
    jobs::{GRANTS_VARIABLE, HOME_GRANTS_VARIABLE, MARKER_PREFIX, MAX_DIRECTORY_NODES, add_grant},
    v1::{ClientDirectory, DirectoryAccess, JobNode, LaterNodes},
};
use uuid::Uuid;

/// This user's home, if it exists and is not the root directory.
#[must_use]
pub fn home() -> Option<String> {
    let home = env::home_dir()?;
    let is_usable = home.is_absolute() && home.parent().is_some() && home.exists();
    if is_usable { home.into_os_string().into_string().ok() } else { None }
}

/// An empty file, until this is dropped. A directory that is read-only gets none.
#[derive(Debug)]
pub struct Marker(pub ClientDirectory);

impl Marker {
    #[must_use]
    pub fn new(path: &str, is_home: bool) -> Self {
        let name = format!("{MARKER_PREFIX}{}", Uuid::new_v4().simple());
        let marker =
            fs::File::create_new(Path::new(path).join(&name)).map(|_| name).unwrap_or_default();
        let mut placed = Self::for_reading(path);
        placed.0.marker = marker;
        placed.0.is_home = is_home;
        placed
    }

    /// Without a file, so it gets no grant.
    #[must_use]
    pub fn for_reading(path: &str) -> Self {
        let inode = fs::metadata(path).map_or(0, |found| found.ino());
        Self(ClientDirectory { path: path.to_owned(), inode, ..ClientDirectory::default() })
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        if !self.0.marker.is_empty() {
            let _ = fs::remove_file(Path::new(&self.0.path).join(&self.0.marker));
        }
    }
}

/// Why a task cannot work in a directory. Empty: it can.
#[must_use]
pub fn problem(access: &DirectoryAccess, is_lent: bool) -> &str {
    if access.problem.is_empty() && is_lent { &access.lent_problem } else { &access.problem }
}

/// The value of [`GRANTS_VARIABLE`] or [`HOME_GRANTS_VARIABLE`].
pub fn grant_lines<'a>(answers: impl Iterator<Item = &'a DirectoryAccess>) -> String {
    let mut lines = String::new();
    answers.for_each(|access| add_grant(&mut lines, access));
    lines
}

/// The directories for [`LaterNodes`]. `None`: no node has proved the first one.
#[must_use]
pub fn with_proofs(asked: &[ClientDirectory], nodes: &[JobNode]) -> Option<Vec<ClientDirectory>> {
    let with_proof = |(at, directory): (usize, &ClientDirectory)| {
        let answers = nodes
            .iter()
            .filter_map(|node| node.directory.iter().chain(&node.other_directories).nth(at));
        let proof = answers.map(|answer| &answer.proof).find(|proof| !proof.is_empty());
        let proof = proof.cloned().unwrap_or_default();
        ClientDirectory { proof, marker: String::new(), ..directory.clone() }
    };
    let directories: Vec<_> = asked.iter().enumerate().map(with_proof).collect();
    directories.first().filter(|directory| !directory.proof.is_empty())?;
    Some(directories)
}

/// What a job needs in order to work in its submitter's directories.
#[derive(Clone, Debug, PartialEq)]
pub struct SharedDirectories {
    /// The nodes that have the working directory.
    pub hostnames: Vec<String>,
    /// For the task's environment: the grants of these nodes.
    pub variables: Vec<(&'static str, String)>,
    pub later_nodes: Option<LaterNodes>,
}

impl SharedDirectories {
    /// `asked`: the working directory, and perhaps the home. `nodes`: those that may run the job, with their answers.
    /// `None`: none of them can work in that directory.
    #[must_use]
    pub fn find(asked: &[ClientDirectory], nodes: &[JobNode], is_lent: bool) -> Option<Self> {
        let can_work = |node: &&JobNode| {
            node.directory.as_ref().is_some_and(|access| problem(access, is_lent).is_empty())
        };
        let usable: Vec<_> = nodes.iter().filter(can_work).take(MAX_DIRECTORY_NODES).collect();
        if usable.is_empty() {
            return None;
        }
        let grants = grant_lines(usable.iter().flat_map(|node| &node.directory));
        let homes = grant_lines(usable.iter().filter_map(|node| node.other_directories.first()));
        let mut variables = vec![(GRANTS_VARIABLE, grants), (HOME_GRANTS_VARIABLE, homes)];
        variables.retain(|(_, lines)| !lines.is_empty());
        let refusing = nodes.iter().filter(|node| node.directory.is_some() && !can_work(node));
        let except = refusing.map(|node| node.hostname.clone()).take(MAX_DIRECTORY_NODES).collect();
        Some(Self {
            hostnames: usable.iter().map(|node| node.hostname.clone()).collect(),
            variables,
            later_nodes: with_proofs(asked, nodes).map(|directories| LaterNodes {
                directories,
                except,
                ..LaterNodes::default()
            }),
        })
    }
}
