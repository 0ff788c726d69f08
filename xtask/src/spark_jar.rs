//! `cargo xtask spark-jar SPARK_HOME`: builds `headroom-spark.jar`, which teaches Spark 3.5 and 4 the master
//! `spark+headroom://`. The jar is committed, because `headroom` embeds it and has to build without Java.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail};

use crate::{install::step, toolchain::output, workspace};

const JAR: &str = "headroom-spark.jar";
/// The checksums of the committed jar and of its sources.
const CHECKSUMS: &str = "prebuilt/SHA256SUMS";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Spark's directory, which has `jars`
    spark_home: PathBuf,
}

fn folder() -> PathBuf {
    workspace::root().join("integrations/spark")
}

pub(crate) fn prebuilt() -> PathBuf {
    folder().join("prebuilt").join(JAR)
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let jar = build(&arguments.spark_home)?;
    println!("built {}", jar.display());
    if !is_current()? {
        fs::copy(&jar, prebuilt())?;
        fs::write(folder().join(CHECKSUMS), checksums()?)?;
        println!("updated {}", prebuilt().display());
    }
    Ok(())
}

fn checksums() -> Result<String> {
    let list = format!("find prebuilt/{JAR} src -type f | LC_ALL=C sort | xargs sha256sum");
    Ok(output(Command::new("sh").args(["-c", &list]).current_dir(folder()))? + "\n")
}

fn is_current() -> Result<bool> {
    Ok(fs::read_to_string(folder().join(CHECKSUMS)).ok() == Some(checksums()?))
}

/// Compiles the sources against a Spark, and returns the path of the jar. It works with the other Sparks too.
fn build(spark_home: &Path) -> Result<PathBuf> {
    let jars = spark_home.join("jars");
    if !jars.is_dir() {
        bail!("{} is not Spark's directory: it has no jars", spark_home.display());
    }
    let source = folder().join("src");
    let built = workspace::target().join("spark-jar");
    if built.exists() {
        fs::remove_dir_all(&built)?;
    }
    let classes = built.join("classes");
    let java = fs::read_dir(source.join("headroom"))?.map(|entry| Ok(entry?.path()));
    let java = java.collect::<Result<Vec<_>>>()?;
    let mut javac = Command::new("javac");
    // Spark 3.5's own images have Java 11.
    javac.args(["--release", "11", "-proc:none", "-d"]).arg(&classes);
    javac.arg("-cp").arg(jars.join("*")).args(java);
    step(&mut javac).context("a JDK is needed (Debian: openjdk-17-jdk-headless)")?;
    let jar = built.join(JAR);
    let mut archive = Command::new("jar");
    archive.arg("--create").arg("--file").arg(&jar);
    archive.arg("--manifest").arg(source.join("manifest.txt")).arg("-C").arg(&classes).arg(".");
    step(archive.arg("-C").arg(&source).arg("META-INF"))?;
    Ok(jar.canonicalize()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_jar_is_of_these_sources() {
        let next = "integrations/spark has changed: run `cargo xtask spark-jar SPARK_HOME`";
        assert!(is_current().unwrap(), "{next}");
    }
}
