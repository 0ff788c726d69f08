//! Limits which GPUs a container's processes can open.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    bindings::BPF_DEVCG_DEV_CHAR,
    macros::{cgroup_device, map},
    maps::HashMap,
    programs::DeviceContext,
};

use crate::object::context;

/// The major number of NVIDIA's device nodes (devices.txt of the kernel).
const NVIDIA: u32 = 195;
/// From here on, the nodes of that number are no GPUs, such as `/dev/nvidiactl`.
const FIRST_CONTROL_NODE: u32 = 254;
/// The lower half of `access_type` is the kind of device.
const KIND: u32 = 0xffff;

/// By minor number.
#[map]
static ALLOWED_GPUS: HashMap<u32, u8> = HashMap::with_max_entries(1, 0);

/// Returns 1 to allow an access, and 0 to refuse it.
#[cgroup_device]
pub(crate) fn gpu_access(ctx: DeviceContext) -> i32 {
    let minor = context!(ctx.device, minor);
    let is_gpu = context!(ctx.device, access_type) & KIND == BPF_DEVCG_DEV_CHAR
        && context!(ctx.device, major) == NVIDIA
        && minor < FIRST_CONTROL_NODE;
    if is_gpu && ALLOWED_GPUS.get_ptr(&minor).is_none() { 0 } else { 1 }
}
