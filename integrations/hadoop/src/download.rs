//! Fetches Hadoop's jars from Maven Central, once.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

use crate::error::YarnError;
use crate::notice::Notice;
use crate::versions::HADOOP;

const PLUGIN: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
/// Maven finds the jars that these need. hadoop-common is named so that its own versions of other
/// libraries win.
const PARTS: [&str; 8] = [
    "hadoop-common",
    "hadoop-yarn-server-resourcemanager",
    "hadoop-yarn-server-nodemanager",
    "hadoop-yarn-server-timelineservice",
    "hadoop-mapreduce-client-app",
    "hadoop-mapreduce-client-shuffle",
    "hadoop-mapreduce-client-jobclient",
    "hadoop-mapreduce-examples",
];
/// Maven reports each file. After this long without one, the download counts as broken.
const SILENCE: Duration = Duration::from_secs(120);
/// A report of progress after this many files, of about 680.
const REPORTED_FILES: usize = 100;

/// Fetches the jars into `home`, unless they are there. An interrupted download continues.
pub(crate) async fn fetch(home: &Path, say: &dyn Fn(Notice)) -> Result<(), YarnError> {
    if home.exists() {
        return Ok(());
    }
    let work = home.with_extension("partial");
    let jars = work.join("jars");
    fs::create_dir_all(&work).map_err(YarnError::io("cannot create", &work))?;
    let pom = work.join("pom.xml");
    fs::write(&pom, description()).map_err(YarnError::io("cannot write", &pom))?;
    let mut maven = Command::new("mvn");
    // -C fails where a checksum differs. The repository is ours, and goes with the folder.
    maven.args(["-B", "-C", PLUGIN, "-DincludeScope=runtime", "-f"]).arg(&pom);
    maven.arg(format!("-Dmaven.repo.local={}", work.join("repository").display()));
    maven.arg(format!("-DoutputDirectory={}", jars.display()));
    run(maven, say).await?;
    fs::rename(&jars, home).map_err(YarnError::io("cannot create", home))?;
    fs::remove_dir_all(&work).map_err(YarnError::io("cannot remove", &work))
}

async fn run(mut maven: Command, say: &dyn Fn(Notice)) -> Result<(), YarnError> {
    maven.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut maven = maven.spawn().map_err(|source| YarnError::NoMaven { source })?;
    say(Notice::Fetching { version: HADOOP, files: 0 });
    let mut lines = BufReader::new(maven.stdout.take().ok_or_else(silent)?).lines();
    let (mut files, mut errors) = (0, Vec::new());
    loop {
        let line = timeout(SILENCE, lines.next_line()).await.map_err(|_| silent())?;
        let Ok(Some(line)) = line else { break };
        if line.contains("Downloaded from") {
            files += 1;
            if files % REPORTED_FILES == 0 {
                say(Notice::Fetching { version: HADOOP, files });
            }
        }
        // The first error says what happened; the others how to ask Maven for more.
        if errors.is_empty() && line.contains("ERROR") {
            errors.push(line);
        }
    }
    let status = maven.wait().await.map_err(|source| YarnError::NoMaven { source })?;
    if status.success() {
        return Ok(());
    }
    Err(YarnError::Fetch { said: errors.pop().unwrap_or_else(|| status.to_string()) })
}

fn silent() -> YarnError {
    YarnError::Fetch { said: format!("it was silent for {} s", SILENCE.as_secs()) }
}

/// The description of a project that needs these parts of Hadoop.
fn description() -> String {
    let part = |name| {
        format!(
            "<dependency><groupId>org.apache.hadoop</groupId><artifactId>{name}</artifactId>\
             <version>{HADOOP}</version></dependency>\n"
        )
    };
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\">\n\
         <modelVersion>4.0.0</modelVersion>\n\
         <groupId>headroom</groupId><artifactId>yarn</artifactId><version>1</version>\n\
         <packaging>pom</packaging>\n<dependencies>\n{}</dependencies>\n</project>\n",
        PARTS.map(part).concat()
    )
}
