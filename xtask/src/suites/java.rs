//! `cargo xtask test spark`, `spark4` and `flink`: run frameworks in Java on Headroom, as published.
//!
//! Installs them from PyPI into the target directory, builds our libraries for them, and runs
//! `tests/tests/product/spark*.rs` or `tests/tests/product/flink.rs`. More letters select one test: `cargo xtask test
//! spark_computes_pi`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result};
use headroom_test_support::Tool;

use crate::{ignored_tests, install, libmesos, spark_jar, workspace};

/// The last versions that speak to Mesos, and a newer Spark. pip checks the hashes.
const SPARK: &str = "\
pyspark==3.5.9 --hash=sha256:ea27adc39ddac9413b8951e45aa748cbed6c785971b81386efc41938f6243d93
py4j==0.10.9.9 --hash=sha256:c7c26e4158defb37b0bb124933163641a2ff6e3a3913f7811b0ddbe07ed61533
";
const SPARK_4: &str = "\
pyspark==4.3.0 --hash=sha256:e8c517948eff7088a7aa07449aa8eafa4a15a8d50319de2525a6fd26622476c6
py4j==0.10.9.9 --hash=sha256:c7c26e4158defb37b0bb124933163641a2ff6e3a3913f7811b0ddbe07ed61533
";
/// Each with its directory.
const SPARKS: [(&str, &str); 2] = [("spark", SPARK), ("spark4", SPARK_4)];
const FLINK: &str = "\
apache-flink-libraries==1.13.6 --hash=sha256:2834e022cd64864d570021562aaf84412c69ca34f6731c17453e04bba3db3efc
apache-flink==1.13.6 --hash=sha256:2fe887ec30c988164aca6e16cab4c96dce0f616ceded9ee399dd196dd4d28b02
";

/// Runs the tests that a word selects. Returns false if it selects none.
pub(crate) fn run(word: &str) -> Result<bool> {
    // Each file of tests, and a part of the tests' names.
    let tests: &[(&str, &str)] = match word {
        "spark" => &[("spark", ""), ("spark_faults", ""), ("docs", "spark")],
        _ if word.starts_with("flink") => &[("flink", word)],
        _ if word.starts_with("spark4") => &[("spark4", word)],
        _ if word.starts_with("spark_") => &[("spark", word)],
        _ => return Ok(false),
    };
    ignored_tests::declare_tools(vec![Tool::Jdk, Tool::PythonVenv])?;
    if word.starts_with("spark_shuffles") {
        return run_submit_with(&SPARKS[..1], word).map(|()| true);
    }
    // The whole suite has the library that users get, which the guide's commands name.
    let build_library = if word == "spark" { libmesos::build } else { libmesos::build_for_tests };
    let variables = install_with(tests[0].0, build_library)?;
    for (name, filter) in tests {
        // Several JVMs at once only slow each other down.
        ignored_tests::run(name, filter, 1, &variables)?;
    }
    Ok(true)
}

/// `cargo xtask test spark-submit`: `tests/tests/product/spark_submit.rs`.
pub(super) fn run_submit() -> Result<()> {
    run_submit_with(&SPARKS, "")
}

fn run_submit_with(sparks: &[(&str, &str)], filter: &str) -> Result<()> {
    for (name, packages) in sparks {
        let variables = [without_plugin(name, packages)?];
        ignored_tests::run("spark_submit", filter, 1, &variables)?;
    }
    Ok(())
}

/// `cargo xtask test spark-speed`: `tests/tests/product/spark_speed.rs`.
pub(super) fn run_speed() -> Result<()> {
    ignored_tests::run("spark_speed", "", 1, &[install_spark_4()?])
}

pub(super) fn install_spark_4() -> Result<(&'static str, PathBuf)> {
    without_plugin("spark4", SPARK_4)
}

/// Installs a Spark as published. Other suites copy the plug-in into it.
fn without_plugin(name: &str, packages: &str) -> Result<(&'static str, PathBuf)> {
    let spark = install_spark(name, packages)?;
    let plugin = spark_home(&spark)?.join("jars/headroom-spark.jar");
    if plugin.exists() {
        fs::remove_file(plugin)?;
    }
    Ok(("HEADROOM_SPARK", spark))
}

/// Installs what the tests need. Returns the variables that lead them there.
pub(crate) fn install(tests: &str) -> Result<Vec<(&'static str, PathBuf)>> {
    install_with(tests, libmesos::build_for_tests)
}

fn install_with(
    tests: &str,
    build_library: fn() -> Result<PathBuf>,
) -> Result<Vec<(&'static str, PathBuf)>> {
    if tests == "spark4" {
        let spark = install_spark("spark4", SPARK_4)?;
        let home = spark_home(&spark)?;
        fs::copy(spark_jar::prebuilt(), home.join("jars/headroom-spark.jar"))?;
        return Ok(vec![("HEADROOM_SPARK", spark)]);
    }
    let spark = install_spark("spark", SPARK)?;
    let mut variables = vec![("MESOS_NATIVE_JAVA_LIBRARY", build_library()?)];
    if tests == "flink" {
        variables.push(("HEADROOM_FLINK", install_flink(&spark)?));
    }
    variables.push(("HEADROOM_SPARK", spark));
    Ok(variables)
}

/// Spark 3 as published, with our libmesos.
pub(crate) struct Spark {
    pub(crate) python: PathBuf,
    /// `SPARK_HOME`
    pub(crate) home: PathBuf,
    pub(crate) libmesos: PathBuf,
}

impl Spark {
    pub(crate) fn install() -> Result<Self> {
        let environment = install_spark("spark", SPARK)?;
        let (python, home) = (environment.join("venv/bin/python"), spark_home(&environment)?);
        Ok(Self { python, home, libmesos: libmesos::build()? })
    }
}

fn install_spark(name: &str, packages: &str) -> Result<PathBuf> {
    install::python_packages(&workspace::target().join(name), packages)
}

/// Spark's directory in the Python environment.
fn spark_home(environment: &Path) -> Result<PathBuf> {
    let versions = fs::read_dir(environment.join("venv/lib"))?.flatten();
    let mut homes = versions.map(|version| version.path().join("site-packages/pyspark"));
    homes.find(|home| home.is_dir()).context("PySpark has no directory")
}

/// Unpacks Flink's own files from its Python packages, whose Python code newer Pythons cannot build.
fn install_flink(spark: &Path) -> Result<PathBuf> {
    install::once(&workspace::target().join("flink"), FLINK, |dir| {
        fs::write(dir.join("requirements.txt"), FLINK)?;
        let pip = install::venv(dir)?;
        let sources = ["download", "--no-deps", "--no-binary", ":all:", "--require-hashes"];
        install::step(pip(&sources).args(["-r", "requirements.txt"]))?;
        for package in ["apache-flink-libraries", "apache-flink"] {
            let mut tar = Command::new("tar");
            tar.arg("-xzf").arg(format!("{package}-1.13.6.tar.gz")).current_dir(dir);
            install::step(tar.args(["--strip-components=2", "--wildcards", "*/deps/*"]))?;
        }
        // Flink's Mesos classes need Hadoop's, which Spark brings.
        for jar in fs::read_dir(spark_home(spark)?.join("jars"))? {
            let (jar, needed) = (jar?, ["hadoop-client-", "commons-logging-"]);
            let name = jar.file_name();
            if needed.iter().any(|start| name.to_string_lossy().starts_with(start)) {
                fs::copy(jar.path(), dir.join("lib").join(name))?;
            }
        }
        Ok(())
    })
}
