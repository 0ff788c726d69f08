//! Names for owners and their resources: on the command line, in JSON and in metrics.

use crate::v1::{GuardResource, OwnerKind};

impl OwnerKind {
    /// One word.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Login => "login",
            Self::Container => "container",
            Self::Pod => "pod",
            Self::Machine => "machine",
            Self::Rest => "several",
            Self::Other | Self::Unspecified => "other",
        }
    }
}

impl GuardResource {
    /// One word.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Disk => "disk",
            Self::PageCache => "page_cache",
            Self::Network => "network",
            Self::Unspecified => "other",
        }
    }
}
