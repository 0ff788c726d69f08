//! The processors that Headroom is built for.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Architecture {
    /// As `uname -m`, Rust and rpm write it.
    pub(crate) name: &'static str,
    pub(crate) debian: &'static str,
}

impl Architecture {
    pub(crate) const X86_64: Self = Self { name: "x86_64", debian: "amd64" };
    pub(crate) const ARM64: Self = Self { name: "aarch64", debian: "arm64" };
    pub(crate) const HOST: Self =
        if cfg!(target_arch = "aarch64") { Self::ARM64 } else { Self::X86_64 };

    pub(crate) fn rust_target(self) -> String {
        format!("{}-unknown-linux-gnu", self.name)
    }
}
