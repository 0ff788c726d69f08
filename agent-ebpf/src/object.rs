//! What every eBPF object needs.
#![cfg(target_arch = "bpf")]

/// The kernel lets only programs with a GPL-compatible licence read its structs.
#[unsafe(no_mangle)]
#[unsafe(link_section = "license")]
static LICENSE: [u8; 13] = *b"Dual MIT/GPL\0";

#[panic_handler]
fn panic(_info: &core::panic::PanicInfo<'_>) -> ! {
    loop {}
}

/// Reads a field of a program's context. The verifier allows only plain loads of whole fields there,
/// which the compiler would otherwise merge or narrow.
macro_rules! context {
    ($pointer:expr, $($field:tt)+) => {
        // SAFETY: the verifier checks each access to the context.
        unsafe { (&raw const (*$pointer).$($field)+).read_volatile() }
    };
}
pub(crate) use context;
