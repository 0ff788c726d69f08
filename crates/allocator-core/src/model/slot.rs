//! Where frameworks, seats, roles and accounts stand in their tables.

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
    /// That of `*`, whose share all roles have that no operator has configured.
    pub(crate) const DEFAULT: Self = Self(0);

    pub(crate) const fn at(self) -> usize {
        self.0 as usize
    }
}

/// Where a person's account in one role stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct AccountSlot(pub(crate) u32);

impl AccountSlot {
    pub(crate) const fn at(self) -> usize {
        self.0 as usize
    }
}
