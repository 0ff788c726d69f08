//! Hadoop's configuration files, for the daemons and for the jobs' clients.

use std::fs;
use std::ops::RangeInclusive;

use crate::directory::Directory;
use crate::error::YarnError;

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
/// Memory of a container, in MiB. Hadoop's own 1024 leave most of it unused.
pub(crate) const CONTAINER_MIB: u64 = 512;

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
    fs::create_dir_all(&folder).map_err(YarnError::io("cannot create", &folder))?;
    let data = directory.data().display().to_string();
    let classpath = format!("{},{jars}", folder.display());
    let files = [
        ("core-site.xml", xml(&core(&data))),
        ("yarn-site.xml", xml(&yarn(&data, classpath, host, port))),
        ("mapred-site.xml", xml(&mapreduce(&data, jars))),
        ("log4j.properties", LOG.to_owned()),
    ];
    for (name, text) in files {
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
        // The NodeManager ends a container that uses too much memory, before the kernel ends one
        // of its choice. Virtual memory says nothing about Java.
        ("yarn.nodemanager.resource.memory.enforced", "false".into()),
        ("yarn.nodemanager.vmem-check-enabled", "false".into()),
        (
            "yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage",
            "99".into(),
        ),
    ];
    addresses.chain(others).chain(SCHEDULER.map(|(name, value)| (name, value.into()))).collect()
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

fn xml(properties: &[Property]) -> String {
    let property = |(name, value): &Property| {
        let value = value.replace('&', "&amp;").replace('<', "&lt;");
        format!("<property><name>{name}</name><value>{value}</value></property>\n")
    };
    let properties: String = properties.iter().map(property).collect();
    format!("<?xml version=\"1.0\"?>\n<configuration>\n{properties}</configuration>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_escaped_and_ports_consecutive() {
        assert!(xml(&[("a", "x&<y".into())]).contains("<value>x&amp;&lt;y</value>"));
        let properties = yarn("/d", "/c".into(), "127.0.0.1", 8088);
        let value = |name| properties.iter().find(|(n, _)| *n == name).map(|(_, v)| v.as_str());
        assert_eq!(value("yarn.resourcemanager.webapp.address"), Some("127.0.0.1:8088"));
        assert_eq!(value("yarn.resourcemanager.admin.address"), Some("127.0.0.1:8092"));
    }
}
