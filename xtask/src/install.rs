//! Installs other people's programs for the tests, below the target directory.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};

/// How often a directory is filled: downloads fail now and then.
const TRIES: u32 = 3;
const PAUSE: Duration = Duration::from_secs(10);

/// Fills a directory, unless it holds the same versions. Returns its absolute path.
pub(crate) fn once(
    dir: &Path,
    versions: &str,
    fill: impl Fn(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let done = dir.join("installed");
    if fs::read_to_string(&done).is_ok_and(|installed| installed == versions) {
        return Ok(dir.canonicalize()?);
    }
    // Standard output is for what a chore prints as JSON.
    eprintln!("installing into {}: {}", dir.display(), versions.replace('\n', " "));
    let mut filled = fill_anew(dir, &fill);
    for _ in 1..TRIES {
        let Err(problem) = &filled else { break };
        eprintln!("{problem:#}\ntrying again in {} s", PAUSE.as_secs());
        sleep(PAUSE);
        filled = fill_anew(dir, &fill);
    }
    let dir = filled?;
    fs::write(done, versions)?;
    Ok(dir)
}

fn fill_anew(dir: &Path, fill: impl Fn(&Path) -> Result<()>) -> Result<PathBuf> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    fs::create_dir_all(dir)?;
    let dir = dir.canonicalize()?;
    fill(&dir)?;
    Ok(dir)
}

/// Makes a Python environment in `dir/venv`. Returns a function that makes commands of its pip.
pub(crate) fn venv(dir: &Path) -> Result<impl Fn(&[&str]) -> Command> {
    let (dir, venv) = (dir.to_owned(), dir.join("venv"));
    let create = |python| step(Command::new(python).args(["-m", "venv", "--clear"]).arg(&venv));
    // The one on the PATH may be in this user's home, which the users of the tests cannot read.
    create("/usr/bin/python3").or_else(|_| create("python3"))?;
    Ok(move |arguments: &[&str]| {
        let mut pip = Command::new(venv.join("bin/pip"));
        pip.args(["--quiet", "--disable-pip-version-check"]).args(arguments).current_dir(&dir);
        pip
    })
}

/// Installs a list of requirements with hashes from PyPI into `dir/venv`. Returns the absolute path of `dir`.
pub(crate) fn python_packages(dir: &Path, requirements: &str) -> Result<PathBuf> {
    once(dir, requirements, |dir| {
        fs::write(dir.join("requirements.txt"), requirements)?;
        step(&mut venv(dir)?(&["install", "--require-hashes", "-r", "requirements.txt"]))
    })
}

/// The same for the workspace's tools. Returns the directory of their programs.
pub(crate) fn python_tools(name: &str, requirements: &str) -> Result<PathBuf> {
    Ok(python_packages(&crate::workspace::tools().join(name), requirements)?.join("venv/bin"))
}

/// Installs a package of conda-forge. Returns its prefix.
pub(crate) fn conda_package(name: &str, package: &str) -> Result<PathBuf> {
    step(Command::new("micromamba").arg("--version"))?;
    let dir = once(&crate::workspace::target().join(name), package, |dir| {
        let mut create = Command::new("micromamba");
        create.args(["create", "--yes", "--channel", "conda-forge", package, "--prefix"]);
        step(create.arg(dir.join("env")))
    })?;
    Ok(dir.join("env"))
}

/// Runs a command. Shows its output only if it fails.
pub(crate) fn step(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    if !output.status.success() {
        let said = [output.stdout, output.stderr].concat();
        bail!("{command:?} failed ({}):\n{}", output.status, String::from_utf8_lossy(&said).trim());
    }
    Ok(())
}

/// Unpacks Debian's packages, with those that they need and this machine lacks. It installs none.
pub(crate) fn debian_packages(name: &str, packages: &[&str]) -> Result<PathBuf> {
    once(&crate::workspace::target().join(name), &packages.join("\n"), |dir| {
        let archives = dir.join("archives");
        fs::create_dir_all(archives.join("partial"))?;
        let mut apt = Command::new("apt-get");
        apt.args([
            "install",
            "-y",
            "--reinstall",
            "--no-install-recommends",
            "--download-only",
            "-o",
        ]);
        step(apt.arg(format!("Dir::Cache::archives={}", archives.display())).args(packages))?;
        let files = fs::read_dir(&archives)?.flatten().map(|entry| entry.path());
        for package in files.filter(|file| file.extension().is_some_and(|it| it == "deb")) {
            step(Command::new("dpkg").arg("-x").arg(package).arg(dir))?;
        }
        Ok(fs::remove_dir_all(archives)?)
    })
}

pub(crate) fn file_that_ends(dir: &Path, ending: &str) -> Result<PathBuf> {
    let mut paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    let found = paths.find(|path| path.to_string_lossy().ends_with(ending));
    found.with_context(|| format!("no file {ending} in {}", dir.display()))
}
