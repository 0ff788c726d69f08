//! Keeps an uploaded program away from nodes whose processor cannot run it.

use std::{io::Read as _, path::Path};

use headroom_proto::{
    jobs::ARCH_ATTRIBUTE,
    v1::{
        Constraint,
        constraint::{Predicate, Selector},
    },
};
use nix::libc::{EM_386, EM_AARCH64, EM_X86_64};

use crate::inputs::upload::Upload;

const ARM64: &str = "aarch64";

/// `None`: the command's first word is no uploaded binary, or one of the user's constraints is about `arch`.
pub(super) fn constraint(
    program: &str,
    uploads: &[Upload],
    own: &[Constraint],
) -> Option<Constraint> {
    let selector = Some(Selector::Attribute(ARCH_ATTRIBUTE.to_owned()));
    if !program.contains('/') || own.iter().any(|it| it.selector == selector) {
        return None;
    }
    let mut file = uploads.iter().rev().find_map(|upload| upload.open_at(Path::new(program)))?;
    // elf(5): up to `e_machine`.
    let mut header = [0; 20];
    file.read_exact(&mut header).ok()?;
    let [0x7f, b'E', b'L', b'F', .., low, high] = header else { return None };
    let predicate = match u16::from_le_bytes([low, high]) {
        EM_X86_64 | EM_386 => Predicate::NotEquals(ARM64.to_owned()),
        EM_AARCH64 => Predicate::Equals(ARM64.to_owned()),
        _ => return None,
    };
    Some(Constraint { selector, predicate: Some(predicate) })
}
