//! The variables and certificates that a node's operator gives all its tasks.

use crate::config::Config;
use headroom_agent_runtime::containers::{ContainerSpec, ImageMount};
use std::{collections::BTreeMap, path::PathBuf};

/// Those of OpenSSL, Go and uv; of Python's requests and conda; of curl, pip, Git and Node.js.
const CA_VARIABLES: [&str; 6] = [
    "SSL_CERT_FILE",
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "PIP_CERT",
    "GIT_SSL_CAINFO",
    "NODE_EXTRA_CA_CERTS",
];

#[derive(Debug)]
pub(super) struct NodeEnvironment {
    variables: BTreeMap<String, String>,
    ca_file: Option<PathBuf>,
}

impl NodeEnvironment {
    pub(super) fn new(config: &Config) -> Self {
        let of_ca = config.task_ca_file.iter().flat_map(|file| {
            CA_VARIABLES.map(|name| (name.to_owned(), file.display().to_string()))
        });
        let variables = of_ca.chain(config.task_environment.clone()).collect();
        Self { variables, ca_file: config.task_ca_file.clone() }
    }

    pub(super) fn add_to(&self, spec: &mut ContainerSpec) {
        // Docker has settings of its own for this.
        if spec.docker.is_some() {
            return;
        }
        for (name, value) in &self.variables {
            spec.set_default(name, value);
        }
        if let Some(file) =
            self.ca_file.clone().filter(|_| spec.image.is_some() || spec.starts_containers)
        {
            spec.node_files.push(ImageMount {
                source: file.clone(),
                target: file,
                read_only: true,
            });
        }
    }
}
