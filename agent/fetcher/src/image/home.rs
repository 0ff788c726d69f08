//! Finds the home of an image's user. `pip install --user` and caches of models put files there.

use super::manifest::ImageConfig;
use headroom_linux::safe_path;
use nix::fcntl::OFlag;
use std::{
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

const MAX_ACCOUNTS_BYTES: u64 = 1 << 20;

/// `None`: it has no directory, only files such as `.bashrc`. `layers`: their contents, the topmost first.
pub(super) fn find(config: &ImageConfig, layers: &[PathBuf]) -> Option<String> {
    let open = |layer: &PathBuf, path: &str, flags| {
        safe_path::open_in_root(File::open(layer).ok()?, Path::new(path), flags).ok()
    };
    let of_account = || {
        let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK;
        let passwd = layers.iter().find_map(|layer| open(layer, "etc/passwd", flags));
        let passwd =
            passwd.and_then(|it| io::read_to_string(File::from(it).take(MAX_ACCOUNTS_BYTES)).ok());
        home_in(&passwd.unwrap_or_default(), &config.user)
    };
    let named = config.env.iter().rev().find_map(|pair| pair.strip_prefix("HOME="));
    let home = named.map(str::to_owned).or_else(of_account)?;
    let has_directory = |layer| {
        let dir = open(layer, &home, OFlag::O_DIRECTORY)?;
        let mut entries = fs::read_dir(safe_path::of(&dir)).ok()?.flatten();
        entries.find(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(drop)
    };
    let is_below_root = home.starts_with('/') && Path::new(&home).parent().is_some();
    layers.iter().find_map(has_directory).filter(|()| is_below_root).map(|()| home.clone())
}

/// `user`: as in a Dockerfile.
fn home_in(passwd: &str, user: &str) -> Option<String> {
    let user = user.split(':').next().filter(|it| !it.is_empty()).unwrap_or("0");
    let home = passwd.lines().find_map(|line| match line.split(':').collect::<Vec<_>>()[..] {
        [name, _, uid, _, _, home, ..] if name == user || uid == user => Some(home),
        _ => None,
    });
    home.or(["0", "root"].contains(&user).then_some("/root")).map(str::to_owned)
}
