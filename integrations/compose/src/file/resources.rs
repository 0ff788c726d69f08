//! Networks, volumes, configs and secrets, and how a service uses them, in plain types.

use serde::Serialize;
use std::{collections::BTreeMap, path::PathBuf};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Volume {
    /// As it is called outside of the project.
    pub name: String,
    /// Whether it must exist before the project starts.
    pub external: bool,
    /// `None`: Docker's `local`.
    pub driver: Option<String>,
    pub driver_opts: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Network {
    /// As it is called outside of the project.
    pub name: String,
    /// Whether it must exist before the project starts.
    pub external: bool,
    /// `None`: Docker's `bridge`.
    pub driver: Option<String>,
    pub driver_opts: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    /// Its containers reach nothing outside of it.
    pub internal: bool,
    pub enable_ipv6: bool,
    pub ipam: Ipam,
}

/// How a network assigns addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Ipam {
    pub driver: Option<String>,
    pub options: BTreeMap<String, String>,
    pub subnets: Vec<Subnet>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Subnet {
    pub subnet: Option<String>,
    pub ip_range: Option<String>,
    pub gateway: Option<String>,
    pub aux_addresses: BTreeMap<String, String>,
}

/// A network of the project, and the service's other names and addresses there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Attachment {
    pub network: String,
    pub aliases: Vec<String>,
    pub ipv4_address: Option<String>,
    pub ipv6_address: Option<String>,
}

impl Attachment {
    #[must_use]
    pub const fn has_fixed_address(&self) -> bool {
        self.ipv4_address.is_some() || self.ipv6_address.is_some()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Mount {
    pub target: String,
    pub source: MountSource,
    pub read_only: bool,
    pub options: MountOptions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct MountOptions {
    /// The SELinux label: `z` is shared among containers, `Z` is private.
    pub selinux: Option<String>,
    /// Such as `rslave`.
    pub propagation: Option<String>,
    /// A missing path of the host is an error, and is not created.
    pub must_exist: bool,
    /// An empty volume does not get the image's files.
    pub no_copy: bool,
    /// Only this directory of the volume is mounted.
    pub subpath: Option<String>,
    /// The folder of the host that a named volume is bound to by its `driver_opts`.
    pub bound_to: Option<String>,
    /// Mount options of a tmpfs, such as `exec` or `mode=1777`.
    pub tmpfs: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MountSource {
    /// A file or folder of the host.
    Path(PathBuf),
    /// A volume of the project.
    Volume(String),
    /// A new volume for each container.
    Anonymous,
    /// Memory, with a limit or without.
    Memory { bytes: Option<u64> },
}

/// A config or a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MountedFile {
    pub target: String,
    pub content: Content,
    pub secret: bool,
    /// The bytes of the file, unless it is a file of the host.
    #[serde(skip)]
    pub text: Option<String>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub mode: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    File(PathBuf),
    /// The name of a variable.
    Variable(String),
    Text(String),
}
