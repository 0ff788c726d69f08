//! The team's configuration as lent nodes get it: without what describes the team's own servers.

use std::fs;
use std::path::Path;

use super::label;
use crate::configuration::{self, NODE_MANAGER};
use crate::error::YarnError;
use crate::site::Site;
use crate::team::{SERVICES, SHUFFLE, Team, YARN_SITE};

pub(super) const START_SCRIPT: &str = "start.sh";
/// The beginnings of properties that name addresses, directories, programs and devices of a server.
const OF_THE_SERVER: [&str; 22] = [
    "dfs.client.read.shortcircuit",
    "dfs.domain.socket.path",
    "hadoop.tmp.dir",
    "mapreduce.shuffle.port",
    "yarn.nodemanager.address",
    "yarn.nodemanager.aux-services.manifest",
    "yarn.nodemanager.collector-service.address",
    "yarn.nodemanager.container-executor.class",
    "yarn.nodemanager.disk-health-checker.",
    "yarn.nodemanager.elastic-memory-control.",
    "yarn.nodemanager.health-checker.",
    "yarn.nodemanager.hostname",
    "yarn.nodemanager.linux-container-executor.",
    "yarn.nodemanager.local-dirs",
    "yarn.nodemanager.localizer.address",
    "yarn.nodemanager.log-dirs",
    "yarn.nodemanager.node-labels.provider",
    "yarn.nodemanager.numa-awareness.",
    "yarn.nodemanager.recovery.",
    "yarn.nodemanager.resource",
    "yarn.nodemanager.runtime.linux.",
    "yarn.nodemanager.webapp.address",
];
/// It runs a program of the server if it is `script`.
const ATTRIBUTES_PROVIDER: &str = "yarn.nodemanager.node-attributes.provider";
/// With these, each container starts with GNU's `find`. In an image without that, the team's applications would fail.
const NO_DEBUG_INFO: [(&str, &str); 2] = [
    ("yarn.nodemanager.log-container-debug-info.enabled", "false"),
    ("yarn.nodemanager.log-container-debug-info-on-error.enabled", "false"),
];
const WHITELIST: &str = "yarn.nodemanager.env-whitelist";
/// Containers get these from the NodeManager, unless they set them.
const INHERITED: [&str; 10] = [
    "JAVA_HOME",
    "HADOOP_HOME",
    "HADOOP_COMMON_HOME",
    "HADOOP_HDFS_HOME",
    "HADOOP_YARN_HOME",
    "HADOOP_MAPRED_HOME",
    "HADOOP_CONF_DIR",
    "PATH",
    "LANG",
    "TZ",
];
/// Properties with variables of containers, as `NAME=VALUE,...`, or with a dot and the name behind them.
const ENVIRONMENTS: [&str; 6] = [
    "yarn.nodemanager.admin-env",
    "yarn.app.mapreduce.am.env",
    "yarn.app.mapreduce.am.admin.user.env",
    "mapreduce.map.env",
    "mapreduce.reduce.env",
    "mapreduce.admin.user.env",
];

/// Replaces `folder` by what each NodeManager's task gets.
pub(super) fn write(team: &Team, folder: &Path) -> Result<(), YarnError> {
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(YarnError::io("cannot remove", folder))?;
    }
    let sites = team
        .files
        .iter()
        .map(|(name, file)| (*name, for_lent_node(name, file, &team.site).to_xml()));
    let script = (START_SCRIPT, include_str!("start.sh").to_owned());
    configuration::write_files(folder, sites.chain([script]))
}

/// `all`: the properties of all the team's files.
fn for_lent_node(name: &str, file: &Site, all: &Site) -> Site {
    let own = NODE_MANAGER.into_iter().chain(NO_DEBUG_INFO).chain(label::NODE_MANAGER_PROPERTIES);
    let own = Site::from_iter(own);
    let mut site = file.clone();
    site.bind_environment();
    site.retain(|name| {
        let is_of_the_server = OF_THE_SERVER.iter().any(|start| name.starts_with(start));
        let is_script = name == ATTRIBUTES_PROVIDER && all.is(name, "script");
        let is_replaced = [WHITELIST, SERVICES].contains(&name) || own.get(name).is_some();
        !is_of_the_server && !is_script && !is_replaced
    });
    if name == YARN_SITE {
        site.merge(&own);
        site.set(WHITELIST, &completed(all.list(WHITELIST), &INHERITED));
        // The folder of a client may lack it, and every MapReduce task would fail then.
        site.set(SERVICES, &completed(all.list(SERVICES), &[SHUFFLE]));
    }
    site
}

fn completed(mut list: Vec<String>, needed: &[&str]) -> String {
    list.retain(|item| !needed.contains(&item.as_str()));
    list.extend(needed.iter().map(|item| (*item).to_owned()));
    list.join(",")
}

/// The paths at which the team's jobs expect Java. They bring these settings along, so no NodeManager can change them.
pub(super) fn java_homes(site: &Site) -> Vec<String> {
    let mut homes = Vec::new();
    for property in ENVIRONMENTS {
        let pairs = site.list(property);
        homes
            .extend(pairs.iter().filter_map(|it| it.strip_prefix("JAVA_HOME=")).map(str::to_owned));
        homes.extend(site.get(&format!("{property}.JAVA_HOME")));
    }
    homes.retain(|home| home.starts_with('/'));
    homes.iter().map(|home| home.trim_end_matches('/').to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_describes_a_server_is_left_out() {
        let team = Site::from_iter([
            ("yarn.resourcemanager.hostname", "rm"),
            ("yarn.nodemanager.recovery.enabled", "true"),
            ("yarn.nodemanager.resource-plugins", "yarn.io/gpu"),
            ("yarn.nodemanager.node-labels.provider", "script"),
            ("yarn.nodemanager.node-labels.provider.configured-node-partition", "core"),
            ("yarn.nodemanager.node-attributes.provider", "script"),
            ("yarn.nodemanager.vmem-check-enabled", "true"),
            (WHITELIST, "SPARK_HOME,JAVA_HOME"),
        ]);
        let site = for_lent_node(YARN_SITE, &team, &team);
        assert!(site.is("yarn.resourcemanager.hostname", "rm"));
        assert!(site.is("yarn.nodemanager.node-labels.provider", "config"));
        assert!(site.is("yarn.nodemanager.node-labels.provider.configured-node-partition", "lent"));
        assert!(site.is("yarn.nodemanager.vmem-check-enabled", "false"));
        for name in ["recovery.enabled", "resource-plugins", "node-attributes.provider"] {
            assert_eq!(site.get(&format!("yarn.nodemanager.{name}")), None);
        }
        assert_eq!(site.list(SERVICES), [SHUFFLE]);
        assert_eq!(site.list(WHITELIST)[..3], ["SPARK_HOME", "JAVA_HOME", "HADOOP_HOME"]);
    }

    #[test]
    fn the_java_of_jobs_is_found_in_both_spellings() {
        let site = Site::from_iter([
            ("mapreduce.map.env", "A=1, JAVA_HOME=/one/"),
            ("mapreduce.reduce.env", "JAVA_HOME=$JAVA_HOME"),
            ("yarn.app.mapreduce.am.env.JAVA_HOME", "/two"),
        ]);
        assert_eq!(java_homes(&site), ["/two", "/one"]);
    }
}
