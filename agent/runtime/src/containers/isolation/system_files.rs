//! The system files of a node, which isolated tasks see without a setting.

use super::Isolation;
use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// Stay visible. Everything else at the top of the file system is hidden, but for the task's private `/tmp`.
pub(super) const SYSTEM_DIRS: [&str; 9] =
    ["/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/proc", "/sys"];
/// Programs that were built from source keep their settings and data there.
const LOCAL_SETTINGS: [&str; 2] = ["/usr/local/etc", "/usr/local/var"];
/// What programs need of `/etc` and `/dev`. A final `*` stands for any ending.
const SYSTEM_FILES: [(&str, &str); 6] = [
    (
        "/etc",
        "ld.so.* alternatives passwd group nsswitch.conf hosts hostname host.conf resolv.conf gai.conf services \
         protocols localtime timezone locale.alias os-release debian_version redhat-release lsb-release shells profile \
         bash.bashrc inputrc terminfo mime.types fonts crypto-policies java* python* perl R openmpi* OpenCL \
         matplotlibrc ImageMagick* libibverbs.d",
    ),
    ("/etc/ssl", "certs cert.pem openssl.cnf"),
    ("/etc/pki", "ca-trust java tls/certs tls/cert.pem tls/openssl.cnf"),
    // SUSE's certificates, and the programs of NixOS.
    ("/var/lib", "ca-certificates"),
    ("/nix", "store"),
    ("/dev", "null zero full random urandom tty nvidia*"),
];

/// Hides the node's other directories. Landlock closes those that appear later.
pub(super) fn hide_others(isolation: &mut Isolation) {
    let Some(readable) = &mut isolation.readable_paths else { return };
    let system = SYSTEM_FILES.iter().flat_map(|(dir, names)| matching(Path::new(dir), names));
    // Slurm's commands in a job are this program.
    let system = system.chain(env::current_exe().ok().filter(|it| !it.starts_with("/usr")));
    let is_hidden = |path: &PathBuf| {
        let is_inside =
            |hidden: &PathBuf| path.starts_with(hidden) && hidden.components().count() > 2;
        isolation.hidden_paths.iter().any(is_inside)
    };
    readable.extend(system.filter(|path| !is_hidden(path)));
    let is_kept = |path: &PathBuf| {
        // A link leads into a system directory, or into one that is hidden itself.
        path.is_symlink() || SYSTEM_DIRS.iter().chain(&["/tmp"]).any(|dir| path == Path::new(dir))
    };
    let others = entries(Path::new("/")).chain(LOCAL_SETTINGS.map(PathBuf::from));
    let others = others.filter(|path| !is_kept(path) && !isolation.hidden_paths.contains(path));
    isolation.hidden_paths.extend(others.collect::<Vec<_>>());
}

/// Whether the `present` settings close a path that is `readable` for a running task.
pub(super) fn shows_less(present: &Isolation, readable: &[PathBuf]) -> bool {
    let Some(listed) = &present.readable_paths else { return false };
    let system = SYSTEM_FILES.iter().flat_map(|(dir, names)| matching(Path::new(dir), names));
    let shown: Vec<_> = system.chain(listed.iter().cloned()).collect();
    // An upgrade can move this program.
    let program = env::current_exe().unwrap_or_default();
    let is_program = |path: &Path| path.is_file() && path.file_name() == program.file_name();
    readable.iter().any(|path| path.exists() && !shown.contains(path) && !is_program(path))
}

fn matching(dir: &Path, names: &str) -> Vec<PathBuf> {
    let prefixes: Vec<_> = names.split(' ').filter_map(|name| name.strip_suffix('*')).collect();
    let has_prefix = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        prefixes.iter().any(|prefix| name.starts_with(prefix))
    };
    let exact = names.split(' ').map(|name| dir.join(name)).filter(|path| path.exists());
    exact.chain(entries(dir).filter(has_prefix)).collect()
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}
