//! Builds the kernel programs. Writes the objects, and a note with their sources and tools, to the
//! directory from which the agent embeds them.

use std::{
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail};

use crate::{
    prebuilt::{self, Note},
    strip,
    toolchain::{Route, Toolchain},
    workspace,
};

const TARGET: &str = "bpfel-unknown-none";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Use this compiler instead of the first complete one.
    #[arg(long, value_enum)]
    route: Option<Route>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let toolchain = Toolchain::find(arguments.route)?;
    let (rustc, linker) = toolchain.versions()?;
    println!("building with {rustc}, {linker}");
    let built = build(&toolchain)?;
    for (binary, file) in prebuilt::OBJECTS {
        let (from, to) = (built.join(binary), prebuilt::folder().join(file));
        let bytes = fs::read(&from).with_context(|| format!("cannot read {}", from.display()))?;
        let object = strip::strip(&bytes)?;
        fs::write(&to, &object).with_context(|| format!("cannot write {}", to.display()))?;
        println!("{}: {} bytes", to.display(), object.len());
    }
    prebuilt::write_note(&Note::new(rustc, linker)?)?;
    Ok(())
}

/// Returns the directory of the objects.
fn build(toolchain: &Toolchain) -> Result<PathBuf> {
    let target = workspace::target().join("ebpf");
    let mut command = Command::new(&toolchain.cargo);
    command
        .args(["build", "--release", "--locked", "--package", "headroom-agent-ebpf"])
        .args(["--bins", "--target", TARGET, "-Z", "build-std=core"])
        .current_dir(workspace::root())
        // These variables belong to the build of xtask.
        .env_remove("RUSTUP_TOOLCHAIN")
        .env_remove("RUSTFLAGS")
        .env("CARGO_TARGET_DIR", &target)
        .env("RUSTC", &toolchain.rustc)
        .env("CARGO_ENCODED_RUSTFLAGS", flags(toolchain))
        // A single codegen unit gives the same object on every machine.
        .env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1")
        .env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "3")
        .env("CARGO_PROFILE_RELEASE_DEBUG", "2")
        .env("CARGO_PROFILE_RELEASE_STRIP", "none")
        .env("PATH", path(toolchain)?);
    if toolchain.route == Route::Debian {
        // Allows the few unstable features with a stable compiler.
        command.env("RUSTC_BOOTSTRAP", "1");
    }
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    if !status.success() {
        bail!("the kernel programs did not build ({status})");
    }
    Ok(target.join(TARGET).join("release"))
}

fn flags(toolchain: &Toolchain) -> OsString {
    let mut flags: Vec<OsString> = [
        // 32-bit jumps and registers need Linux 5.1.
        "-Ctarget-cpu=v3",
        // The linker makes the BTF from debug information.
        "-Cdebuginfo=2",
        "-Clink-arg=--btf",
        // This only selects a layout of `pt_regs`, which no program here uses. One object serves
        // all architectures.
        "--cfg=bpf_target_arch=\"x86_64\"",
    ]
    .map(OsString::from)
    .to_vec();
    flags.push(joined("-Clinker=", &toolchain.linker, ""));
    for (from, to) in &toolchain.sources {
        flags.push(joined("--remap-path-prefix=", from, &format!("={to}")));
    }
    flags.join(OsString::from("\x1f").as_os_str())
}

fn joined(before: &str, path: &Path, after: &str) -> OsString {
    let mut flag = OsString::from(before);
    flag.push(path);
    flag.push(after);
    flag
}

/// The compiler's directory comes first, because cargo runs `rustc` and `rustdoc` by name.
fn path(toolchain: &Toolchain) -> Result<OsString> {
    let own = toolchain.cargo.parent().map(Path::to_path_buf);
    let rest = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths(own.into_iter().chain(env::split_paths(&rest)))?)
}
