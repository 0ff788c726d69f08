//! Whose lent tasks a node isolates (docs/concepts/isolation.md).

use super::settings::IsolationMode;

/// Who has launched a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Launcher {
    /// A person or token.
    Confined,
    /// An ordinary user of the allocator's machine, whose command accepts isolation.
    User,
    /// An operator, or a framework on the allocator's machine.
    Trusted,
}

impl Launcher {
    pub const fn of(is_confined: bool, accepts_isolation: bool) -> Self {
        match (is_confined, accepts_isolation) {
            (true, _) => Self::Confined,
            (false, true) => Self::User,
            (false, false) => Self::Trusted,
        }
    }
}

/// Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Nobody,
    OtherPeople,
    /// Except for this machine's own operator and frameworks, and for `--here`.
    Everybody,
    Strict,
}

impl Scope {
    pub const fn of(mode: IsolationMode, lends_only: bool) -> Self {
        match mode {
            IsolationMode::Off => Self::Nobody,
            IsolationMode::Auto if !lends_only => Self::OtherPeople,
            IsolationMode::Auto | IsolationMode::On => Self::Everybody,
            IsolationMode::Strict => Self::Strict,
        }
    }

    /// Whether the tasks of local users and of the operator are isolated too.
    pub const fn covers_everybody(self) -> bool {
        matches!(self, Self::Everybody | Self::Strict)
    }

    pub(super) fn includes(self, launcher: Launcher, has_remote_allocator: bool) -> bool {
        let narrowest = match (launcher, has_remote_allocator) {
            (Launcher::Confined, _) | (Launcher::User, true) => Self::OtherPeople,
            (Launcher::User, false) | (Launcher::Trusted, true) => Self::Everybody,
            (Launcher::Trusted, false) => Self::Strict,
        };
        self >= narrowest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::IsolationSettings;

    #[test]
    fn other_people_are_isolated_unless_isolation_is_off() {
        let launchers = [
            (Launcher::Confined, false),
            (Launcher::User, true),
            (Launcher::User, false),
            (Launcher::Trusted, true),
            (Launcher::Trusted, false),
        ];
        for (settings, isolated) in [
            ("isolation = 'off'\nlend_only = true", [false; 5]),
            ("", [true, true, false, false, false]),
            ("lend_only = true", [true, true, true, true, false]),
            ("isolation = 'on'", [true, true, true, true, false]),
            ("isolation = 'strict'", [true; 5]),
        ] {
            let parsed = IsolationSettings::from_toml(settings);
            let scope = Scope::of(parsed.isolation, parsed.lend_only);
            let found = launchers.map(|(launcher, is_remote)| scope.includes(launcher, is_remote));
            assert_eq!(found, isolated, "{settings}");
        }
    }
}
