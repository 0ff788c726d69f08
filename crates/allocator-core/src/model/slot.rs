//! Where frameworks, seats and roles stand in their tables.

/// Index of a framework; valid until that is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FrameworkSlot(pub(crate) u32);

impl FrameworkSlot {
    pub(crate) const fn at(self) -> usize {
        self.0 as usize
    }
}

/// Index of a seat; valid until the framework leaves the role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeatSlot(pub(crate) u32);

impl SeatSlot {
    pub(crate) const fn at(self) -> usize {
        self.0 as usize
    }
}

/// Index of a role; valid while anything uses the role (see [`crate::model::roles`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoleSlot(pub(crate) u32);

impl RoleSlot {
    pub(crate) const fn at(self) -> usize {
        self.0 as usize
    }
}
