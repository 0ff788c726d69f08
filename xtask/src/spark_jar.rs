//! `cargo xtask spark-jar SPARK_HOME`: builds `headroom-spark.jar`, which teaches Spark 4 the master
//! `spark+headroom://HOST:PORT`. Its sources are in `spark/`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, bail};

use crate::{install::step, workspace};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Spark's directory, which has `jars`
    spark_home: PathBuf,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let jar = build(&arguments.spark_home)?;
    println!("built {}", jar.display());
    println!("copy it into {}", arguments.spark_home.join("jars").display());
    Ok(())
}

/// Compiles the sources against a Spark, and returns the path of the jar.
pub(crate) fn build(spark_home: &Path) -> Result<PathBuf> {
    let jars = spark_home.join("jars");
    if !jars.is_dir() {
        bail!("{} is not Spark's directory: it has no jars", spark_home.display());
    }
    let (source, built) =
        (workspace::root().join("integrations/spark/src"), workspace::target().join("spark-jar"));
    if built.exists() {
        fs::remove_dir_all(&built)?;
    }
    let classes = built.join("classes");
    let java = fs::read_dir(source.join("headroom"))?.map(|entry| Ok(entry?.path()));
    let java = java.collect::<Result<Vec<_>>>()?;
    let mut javac = Command::new("javac");
    javac.arg("-d").arg(&classes).arg("-cp").arg(jars.join("*")).args(java);
    step(&mut javac).context("a JDK is needed (Debian: openjdk-17-jdk-headless)")?;
    let jar = built.join("headroom-spark.jar");
    let mut archive = Command::new("jar");
    archive.arg("--create").arg("--file").arg(&jar).arg("-C").arg(&classes).arg(".");
    step(archive.arg("-C").arg(&source).arg("META-INF"))?;
    Ok(jar.canonicalize()?)
}
