//! What `docker run` makes of a flag's value before Docker gets it.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use bollard::models::HostConfig;

/// The largest seccomp profile that is read. Docker's own has 14 KiB.
const MAX_PROFILE_BYTES: u64 = 1 << 20;

/// `NAME=ADDRESS` or `NAME:ADDRESS`, as Docker's API has it.
pub(super) fn extra_host(value: &str) -> Option<String> {
    let (name, address) = value.split_once('=').or_else(|| value.split_once(':'))?;
    let address = address.trim_start_matches('[').trim_end_matches(']');
    (!name.is_empty() && !address.is_empty()).then(|| format!("{name}:{address}"))
}

/// Completes the values that name files. Relative paths are below `sandbox`.
pub(super) fn read_files(host: &mut HostConfig, sandbox: &Path) -> Result<(), String> {
    for bind in host.binds.iter_mut().flatten() {
        if bind.starts_with('.') {
            *bind = sandbox.join(&*bind).display().to_string();
        }
    }
    let options = host.security_opt.take();
    let mut kept = Vec::new();
    for option in options.iter().flatten() {
        let pair = option.split_once('=').or_else(|| option.split_once(':'));
        match pair {
            Some(("systempaths", "unconfined")) => {
                (host.masked_paths, host.readonly_paths) = (Some(Vec::new()), Some(Vec::new()));
            }
            Some(("seccomp", path)) if path != "unconfined" && path != "builtin" => {
                kept.push(format!("seccomp={}", profile(&sandbox.join(path))?));
            }
            _ => kept.push(option.clone()),
        }
    }
    host.security_opt = options.map(|_| kept);
    Ok(())
}

/// A seccomp profile on one line.
fn profile(path: &Path) -> Result<serde_json::Value, String> {
    let wrong = |why: &dyn std::fmt::Display| {
        format!("the seccomp profile {} cannot be read on the node: {why}", path.display())
    };
    let file = File::open(path).map_err(|error| wrong(&error))?;
    if !file.metadata().is_ok_and(|about| about.is_file()) {
        return Err(wrong(&"it is not a regular file"));
    }
    let mut text = String::new();
    let read = file.take(MAX_PROFILE_BYTES).read_to_string(&mut text);
    read.map_err(|error| wrong(&error))?;
    serde_json::from_str(&text)
        .map_err(|error| wrong(&format_args!("it is not valid JSON: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_may_be_written_as_for_docker_run() {
        for (written, sent) in [
            ("db=10.0.0.1", Some("db:10.0.0.1")),
            ("db:10.0.0.1", Some("db:10.0.0.1")),
            ("db=[2001:db8::1]", Some("db:2001:db8::1")),
            ("db:host-gateway", Some("db:host-gateway")),
            ("db", None),
            ("=10.0.0.1", None),
        ] {
            assert_eq!(extra_host(written).as_deref(), sent, "{written}");
        }
    }

    #[test]
    fn docker_gets_the_profile_and_not_its_name() {
        let sandbox = tempfile::tempdir().expect("a directory");
        let text = "{\n \"defaultAction\": \"SCMP_ACT_ALLOW\"\n}\n";
        std::fs::write(sandbox.path().join("profile.json"), text).expect("a file");
        let host = |options: &[&str]| HostConfig {
            security_opt: Some(options.iter().map(ToString::to_string).collect()),
            ..HostConfig::default()
        };
        let mut given = host(&["seccomp=profile.json", "no-new-privileges", "seccomp:unconfined"]);
        read_files(&mut given, sandbox.path()).expect("a profile");
        let profile = "seccomp={\"defaultAction\":\"SCMP_ACT_ALLOW\"}";
        assert_eq!(given, host(&[profile, "no-new-privileges", "seccomp:unconfined"]));
        let mut given = host(&["systempaths=unconfined"]);
        read_files(&mut given, sandbox.path()).expect("no file");
        assert_eq!((given.masked_paths, given.security_opt), (Some(vec![]), Some(vec![])));
        let missing = read_files(&mut host(&["seccomp=/no/such"]), sandbox.path());
        assert!(missing.expect_err("no file").contains("/no/such"));
    }
}
