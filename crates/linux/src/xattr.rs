//! Extended attributes. Those of cgroups are notes that need no disk, outlive the agent, and go with their cgroup.

use std::ffi::CStr;
use std::io;
use std::path::Path;

use nix::{NixPath as _, errno::Errno};

/// A longer value cannot be read. Three lists of 1,024 CPUs fit.
const MAX_VALUE_BYTES: usize = 12 << 10;

/// Sets the attribute. An error of the kind `AlreadyExists` if it has a value.
pub fn create(dir: &Path, name: &CStr, value: &str) -> io::Result<()> {
    write(dir, name, value, libc::XATTR_CREATE)
}

pub fn set(dir: &Path, name: &CStr, value: &str) -> io::Result<()> {
    write(dir, name, value, 0)
}

fn write(dir: &Path, name: &CStr, value: &str, flags: libc::c_int) -> io::Result<()> {
    let (bytes, length) = (value.as_ptr().cast(), value.len());
    // SAFETY: both strings end with a null, and the value has `length` bytes.
    let set =
        |dir: &CStr| unsafe { libc::setxattr(dir.as_ptr(), name.as_ptr(), bytes, length, flags) };
    Ok(Errno::result(dir.with_nix_path(set)?).map(drop)?)
}

pub fn read(dir: &Path, name: &CStr) -> io::Result<String> {
    let mut value = vec![0_u8; MAX_VALUE_BYTES];
    let bytes = value.as_mut_ptr().cast();
    // SAFETY: both strings end with a null, and the kernel writes at most the size of `value`.
    let get =
        |dir: &CStr| unsafe { libc::getxattr(dir.as_ptr(), name.as_ptr(), bytes, MAX_VALUE_BYTES) };
    let length = Errno::result(dir.with_nix_path(get)?)?.cast_unsigned();
    Ok(String::from_utf8_lossy(&value[..length]).into_owned())
}

pub fn remove(dir: &Path, name: &CStr) -> io::Result<()> {
    // SAFETY: both strings end with a null.
    let remove = |dir: &CStr| unsafe { libc::removexattr(dir.as_ptr(), name.as_ptr()) };
    Ok(Errno::result(dir.with_nix_path(remove)?).map(drop)?)
}

/// The length of the names of all its attributes.
pub fn names_bytes(path: &Path) -> nix::Result<usize> {
    // SAFETY: the kernel reads one C string, and with a size of 0 writes nothing.
    let length = path.with_nix_path(|path| unsafe {
        libc::llistxattr(path.as_ptr(), std::ptr::null_mut(), 0)
    })?;
    Errno::result(length).map(isize::unsigned_abs)
}
