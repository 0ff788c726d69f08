//! Hadoop's configuration files, for the daemons and for the jobs' clients.

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;

use crate::capacity::CONTAINER_MIB;
use crate::directory::Directory;
use crate::error::YarnError;
use crate::site::Site;

type Property = (&'static str, String);

/// The ResourceManager listens on these addresses, on consecutive ports.
const ADDRESSES: [&str; 5] = [
    "yarn.resourcemanager.webapp.address",
    "yarn.resourcemanager.address",
    "yarn.resourcemanager.scheduler.address",
    "yarn.resourcemanager.resource-tracker.address",
    "yarn.resourcemanager.admin.address",
];
/// To standard error, which Headroom keeps in the sandbox.
const LOG: &str = "\
log4j.rootLogger=INFO,console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.target=System.err
log4j.appender.console.layout=org.apache.log4j.PatternLayout
log4j.appender.console.layout.ConversionPattern=%d{ISO8601} %p %c{2}: %m%n
# It recommends native code, which is not needed.
log4j.logger.org.apache.hadoop.util.NativeCodeLoader=ERROR
";
const SCHEDULER: [(&str, &str); 7] = [
    ("yarn.scheduler.minimum-allocation-mb", "128"),
    // The largest NodeManager is the bound then. Hadoop's own values are 8 GiB and 4 virtual cores.
    ("yarn.scheduler.maximum-allocation-mb", "67108864"),
    ("yarn.scheduler.maximum-allocation-vcores", "16384"),
    ("yarn.scheduler.capacity.root.queues", "default"),
    ("yarn.scheduler.capacity.root.default.capacity", "100"),
    ("yarn.scheduler.capacity.maximum-am-resource-percent", "0.5"),
    // CPUs count too, not only memory.
    (
        "yarn.scheduler.capacity.resource-calculator",
        "org.apache.hadoop.yarn.util.resource.DominantResourceCalculator",
    ),
];
/// For each NodeManager that is a task.
pub(crate) const NODE_MANAGER: [(&str, &str); 3] = [
    // The NodeManager ends a container that uses too much memory, before the kernel ends one
    // of its choice. Virtual memory says nothing about Java.
    ("yarn.nodemanager.resource.memory.enforced", "false"),
    ("yarn.nodemanager.vmem-check-enabled", "false"),
    ("yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage", "99"),
];

/// The ResourceManager's ports. The first serves its page.
pub(crate) fn ports(first: u16) -> RangeInclusive<u16> {
    first..=first.saturating_add(ADDRESSES.len() as u16 - 1)
}

/// Writes the files. `jars` is the classpath of Hadoop, separated by commas.
pub(crate) fn write(
    directory: &Directory,
    jars: &str,
    host: &str,
    port: u16,
) -> Result<(), YarnError> {
    let folder = directory.configuration();
    let data = directory.data().display().to_string();
    let classpath = format!("{},{jars}", folder.display());
    let files = [
        ("core-site.xml", Site::from_iter(core(&data)).to_xml()),
        ("yarn-site.xml", Site::from_iter(yarn(&data, classpath, host, port)).to_xml()),
        ("mapred-site.xml", Site::from_iter(mapreduce(&data, jars)).to_xml()),
    ];
    write_files(&folder, files)
}

/// Makes a configuration folder of these names and texts, and the settings for logs.
pub(crate) fn write_files(
    folder: &Path,
    files: impl IntoIterator<Item = (&'static str, String)>,
) -> Result<(), YarnError> {
    fs::create_dir_all(folder).map_err(YarnError::io("cannot create", folder))?;
    for (name, text) in files.into_iter().chain([("log4j.properties", LOG.to_owned())]) {
        let path = folder.join(name);
        fs::write(&path, text).map_err(YarnError::io("cannot write", &path))?;
    }
    Ok(())
}

fn core(data: &str) -> Vec<Property> {
    vec![("fs.defaultFS", "file:///".into()), ("hadoop.tmp.dir", format!("{data}/tmp"))]
}

fn yarn(data: &str, classpath: String, host: &str, port: u16) -> Vec<Property> {
    let addresses = ADDRESSES.into_iter().zip(ports(port));
    let addresses = addresses.map(|(name, port)| (name, format!("{host}:{port}")));
    let state_store =
        "org.apache.hadoop.yarn.server.resourcemanager.recovery.FileSystemRMStateStore";
    let others = [
        ("yarn.resourcemanager.hostname", host.into()),
        ("yarn.application.classpath", classpath),
        // A restarted ResourceManager continues with its applications.
        ("yarn.resourcemanager.recovery.enabled", "true".into()),
        ("yarn.resourcemanager.store.class", state_store.into()),
        ("yarn.resourcemanager.fs.state-store.uri", format!("file://{data}/manager")),
        ("yarn.node-attribute.fs-store.root-dir", format!("file://{data}/attributes")),
        // A NodeManager that started first tries again this soon. Hadoop's own value is 30 s.
        ("yarn.resourcemanager.connect.retry-interval.ms", "1000".into()),
        // After this time without a heartbeat, a node's containers run elsewhere, and an application
        // gets a new master. Hadoop's own value is 10 minutes.
        ("yarn.nm.liveness-monitor.expiry-interval-ms", "60000".into()),
        ("yarn.am.liveness-monitor.expiry-interval-ms", "60000".into()),
        ("yarn.nodemanager.aux-services", "mapreduce_shuffle".into()),
    ];
    let fixed = NODE_MANAGER.into_iter().chain(SCHEDULER).map(|(name, value)| (name, value.into()));
    addresses.chain(others).chain(fixed).collect()
}

fn mapreduce(data: &str, jars: &str) -> Vec<Property> {
    vec![
        ("mapreduce.framework.name", "yarn".into()),
        ("mapreduce.application.classpath", jars.into()),
        ("yarn.app.mapreduce.am.staging-dir", format!("{data}/staging")),
        ("yarn.app.mapreduce.am.resource.mb", CONTAINER_MIB.to_string()),
        ("yarn.app.mapreduce.am.command-opts", format!("-Xmx{}m", CONTAINER_MIB * 4 / 5)),
        ("mapreduce.map.memory.mb", CONTAINER_MIB.to_string()),
        ("mapreduce.reduce.memory.mb", CONTAINER_MIB.to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_consecutive() {
        let properties = yarn("/d", "/c".into(), "127.0.0.1", 8088);
        let value = |name| properties.iter().find(|(n, _)| *n == name).map(|(_, v)| v.as_str());
        assert_eq!(value("yarn.resourcemanager.webapp.address"), Some("127.0.0.1:8088"));
        assert_eq!(value("yarn.resourcemanager.admin.address"), Some("127.0.0.1:8092"));
    }
}
