//! Reads the kernel's type information (BTF) to find the offsets of fields in the running kernel's
//! structs. It supports structs, members and function arguments, and is dropped after the agent's
//! start.
//!
//! Format: Documentation/bpf/btf.rst.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

/// The running kernel's BTF.
pub const KERNEL_BTF: &str = "/sys/kernel/btf/vmlinux";

/// Maximum file size. The BTF of distribution kernels has 5 to 12 MB.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Maximum number of types. Kernels have about 150,000.
const MAX_TYPES: usize = 1 << 20;
/// Maximum number of typedefs and qualifiers between a member and its struct, and of nested unnamed
/// structs.
const MAX_DEPTH: u32 = 16;

pub(crate) const MAGIC: u16 = 0xeb9f;
pub(crate) const HEADER_BYTES: usize = 24;
const TYPE_BYTES: usize = 12;
const MEMBER_BYTES: usize = 12;
const BUCKETS: usize = 1_024;

const KIND_PTR: u32 = 2;
pub(crate) const KIND_STRUCT: u32 = 4;
pub(crate) const KIND_UNION: u32 = 5;
pub(crate) const KIND_TYPEDEF: u32 = 8;
const KIND_VOLATILE: u32 = 9;
const KIND_CONST: u32 = 10;
const KIND_RESTRICT: u32 = 11;
const KIND_FUNC_PROTO: u32 = 13;
const KIND_TYPE_TAG: u32 = 18;

/// Why the offset of a field is unknown.
#[derive(Debug, thiserror::Error)]
pub enum BtfError {
    /// The file is unreadable. It is missing if the kernel was built without
    /// `CONFIG_DEBUG_INFO_BTF`.
    #[error("{}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{}: larger than {MAX_FILE_BYTES} bytes", path.display())]
    TooLarge { path: PathBuf },
    /// The data is not BTF, or incomplete.
    #[error("the kernel's type information is damaged at byte {at}")]
    Damaged { at: usize },
    /// No struct of this name has the field.
    #[error("this kernel has no field {field}")]
    Missing { field: String },
    /// Several structs of this name have the field at different offsets.
    #[error("this kernel has {field} at several offsets")]
    Ambiguous { field: String },
}

/// All types of the kernel.
pub struct KernelBtf {
    bytes: Vec<u8>,
    strings: usize,
    /// Byte offset of each type. The first entry is type 1.
    types: Vec<u32>,
    /// The IDs of structs and typedefs, a tenth of all, in buckets by [`bucket`] of their names.
    named: Vec<Vec<u32>>,
}

/// The fixed part of a type's description.
#[derive(Clone, Copy)]
struct Type {
    at: usize,
    name: u32,
    kind: u32,
    count: usize,
    /// For structs: whether the top byte of each member offset contains a bit-field size.
    flag: bool,
    /// ID of the referenced type, or the size.
    target: u32,
}

impl KernelBtf {
    pub fn read(path: &Path) -> Result<Self, BtfError> {
        let read_error = |source| BtfError::Read { path: path.to_path_buf(), source };
        let file = File::open(path).map_err(read_error)?;
        let length = file.metadata().map_err(read_error)?.len();
        if length > MAX_FILE_BYTES {
            return Err(BtfError::TooLarge { path: path.to_path_buf() });
        }
        let mut bytes = Vec::with_capacity(length as usize + 1);
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes).map_err(read_error)?;
        Self::parse(bytes)
    }

    /// Parses the content of a BTF file.
    pub(crate) fn parse(bytes: Vec<u8>) -> Result<Self, BtfError> {
        let word = |at| read_u32(&bytes, at);
        let magic = word(0)? & 0xffff;
        let header = word(4)? as usize;
        if magic != u32::from(MAGIC) || header < HEADER_BYTES {
            return Err(BtfError::Damaged { at: 0 });
        }
        let first = header + word(8)? as usize;
        let end = first + word(12)? as usize;
        let strings = header + word(16)? as usize;
        if end > bytes.len() || strings + word(20)? as usize > bytes.len() {
            return Err(BtfError::Damaged { at: bytes.len() });
        }
        let mut btf = Self { bytes, strings, types: Vec::new(), named: vec![Vec::new(); BUCKETS] };
        let mut at = first;
        while at < end {
            let info = btf.read_type(at)?;
            let tail = tail_bytes(&info).ok_or(BtfError::Damaged { at })?;
            if btf.types.len() == MAX_TYPES {
                return Err(BtfError::Damaged { at });
            }
            btf.types.push(at as u32);
            if matches!(info.kind, KIND_STRUCT | KIND_TYPEDEF) {
                let name = btf.bytes.get(strings + info.name as usize..).unwrap_or_default();
                btf.named[bucket(name)].push(btf.types.len() as u32);
            }
            at += TYPE_BYTES + tail;
        }
        Ok(btf)
    }

    /// The byte offset of a field such as `task_struct.se.sum_exec_runtime`. The path may lead
    /// through embedded and unnamed structs. Bit-fields have no byte offset and count as missing.
    pub fn offset(&self, field: &str) -> Result<u32, BtfError> {
        let (name, path) =
            field.split_once('.').ok_or_else(|| BtfError::Missing { field: field.to_owned() })?;
        let mut found: Option<u32> = None;
        for (_, info) in self.find(KIND_STRUCT, name) {
            // Drivers reuse struct names, so a struct without the field is ignored.
            let Some(bits) = self.find_in(&info, path, 0)? else { continue };
            match found {
                Some(other) if other != bits => {
                    return Err(BtfError::Ambiguous { field: field.to_owned() });
                }
                _ => found = Some(bits),
            }
        }
        match found {
            Some(bits) if bits % 8 == 0 => Ok(bits / 8),
            _ => Err(BtfError::Missing { field: field.to_owned() }),
        }
    }

    /// The offset of the first field that exists. Kernels rename fields now and then.
    pub fn first_offset(&self, fields: &[&str]) -> Result<u32, BtfError> {
        let mut last = BtfError::Missing { field: fields.join(" or ") };
        for field in fields {
            match self.offset(field) {
                Err(BtfError::Missing { .. }) => {}
                Err(other) => last = other,
                found => return found,
            }
        }
        Err(last)
    }

    /// Number of arguments that a tracepoint passes to programs.
    pub fn tracepoint_arguments(&self, tracepoint: &str) -> Result<usize, BtfError> {
        let id = self.tracepoint_type(tracepoint)?;
        let pointer = self.resolve(self.type_by_id(id)?.target)?;
        let proto = if pointer.kind == KIND_PTR { self.resolve(pointer.target)? } else { pointer };
        if proto.kind != KIND_FUNC_PROTO {
            return Err(BtfError::Damaged { at: proto.at });
        }
        // Programs do not see the first argument (`void *`).
        Ok(proto.count.saturating_sub(1))
    }

    /// Type ID of a tracepoint.
    pub fn tracepoint_type(&self, tracepoint: &str) -> Result<u32, BtfError> {
        let name = format!("btf_trace_{tracepoint}");
        let found = self.find(KIND_TYPEDEF, &name).next();
        found.map(|(id, _)| id).ok_or(BtfError::Missing { field: name })
    }

    /// The structs or typedefs of this name, with their IDs.
    fn find(&self, kind: u32, name: &str) -> impl Iterator<Item = (u32, Type)> {
        let ids = self.named[bucket(name.as_bytes())].iter();
        let types = ids.filter_map(|&id| Some((id, self.type_by_id(id).ok()?)));
        types.filter(move |(_, info)| info.kind == kind && self.name_is(info.name, name))
    }

    /// The bit offset of a field inside a struct or union. `None` if there is no such field.
    fn find_in(&self, outer: &Type, path: &str, depth: u32) -> Result<Option<u32>, BtfError> {
        if depth > MAX_DEPTH || !matches!(outer.kind, KIND_STRUCT | KIND_UNION) {
            return Ok(None);
        }
        let (name, rest) = path.split_once('.').map_or((path, None), |(n, r)| (n, Some(r)));
        for index in 0..outer.count {
            let at = outer.at + TYPE_BYTES + index * MEMBER_BYTES;
            let (member, target, offset) = (self.word(at)?, self.word(at + 4)?, self.word(at + 8)?);
            let (bits, width) =
                if outer.flag { (offset & 0x00ff_ffff, offset >> 24) } else { (offset, 0) };
            let inner = if member == 0 {
                self.find_in(&self.resolve(target)?, path, depth + 1)?
            } else if !self.name_is(member, name) || width != 0 {
                None
            } else if let Some(rest) = rest {
                self.find_in(&self.resolve(target)?, rest, depth + 1)?
            } else {
                Some(0)
            };
            if let Some(inner) = inner {
                return Ok(Some(bits + inner));
            }
        }
        Ok(None)
    }

    /// Follows typedefs and qualifiers.
    fn resolve(&self, id: u32) -> Result<Type, BtfError> {
        let mut info = self.type_by_id(id)?;
        for _ in 0..MAX_DEPTH {
            match info.kind {
                KIND_TYPEDEF | KIND_VOLATILE | KIND_CONST | KIND_RESTRICT | KIND_TYPE_TAG => {
                    info = self.type_by_id(info.target)?;
                }
                _ => break,
            }
        }
        Ok(info)
    }

    fn type_by_id(&self, id: u32) -> Result<Type, BtfError> {
        let at = (id as usize).checked_sub(1).and_then(|index| self.types.get(index));
        match at {
            Some(&at) => self.read_type(at as usize),
            // Type 0 is `void`.
            None => Ok(Type { at: 0, name: 0, kind: 0, count: 0, flag: false, target: 0 }),
        }
    }

    fn read_type(&self, at: usize) -> Result<Type, BtfError> {
        // One bounds check, because a start reads every type.
        let Some(&[a, b, c, d, e, f, g, h, i, j, k, l]) = self.bytes.get(at..at + TYPE_BYTES)
        else {
            return Err(BtfError::Damaged { at });
        };
        let info = u32::from_ne_bytes([e, f, g, h]);
        Ok(Type {
            at,
            name: u32::from_ne_bytes([a, b, c, d]),
            kind: (info >> 24) & 0x1f,
            count: (info & 0xffff) as usize,
            flag: info >> 31 == 1,
            target: u32::from_ne_bytes([i, j, k, l]),
        })
    }

    fn word(&self, at: usize) -> Result<u32, BtfError> {
        read_u32(&self.bytes, at)
    }

    fn name_is(&self, offset: u32, name: &str) -> bool {
        let start = self.strings + offset as usize;
        let end = start + name.len();
        self.bytes.get(start..end) == Some(name.as_bytes()) && self.bytes.get(end) == Some(&0)
    }
}

/// By the first two letters of a name, which may end with a NUL.
fn bucket(name: &[u8]) -> usize {
    match *name {
        [first, second, ..] if first != 0 => {
            (usize::from(first) * 31 + usize::from(second)) % BUCKETS
        }
        [first, ..] => usize::from(first) * 31 % BUCKETS,
        [] => 0,
    }
}

fn read_u32(bytes: &[u8], at: usize) -> Result<u32, BtfError> {
    match bytes.get(at..at + 4) {
        // BTF has the byte order of the machine.
        Some(&[a, b, c, d]) => Ok(u32::from_ne_bytes([a, b, c, d])),
        _ => Err(BtfError::Damaged { at }),
    }
}

/// Size of the variable part of a type's description. `None` for unknown kinds.
fn tail_bytes(info: &Type) -> Option<usize> {
    Some(match info.kind {
        // int, var, decl_tag
        1 | 14 | 17 => 4,
        // array
        3 => 12,
        // struct, union, datasec, enum64
        4 | 5 | 15 | 19 => info.count * 12,
        // enum, func_proto
        6 | 13 => info.count * 8,
        // ptr, fwd, typedef, volatile, const, restrict, func, float, type_tag
        2 | 7..=12 | 16 | 18 => 0,
        _ => return None,
    })
}
