//! What a cluster is started with.

/// Settings of the daemons, as the texts of their configuration files.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Lines for the allocator's file (TOML).
    pub allocator: String,
    /// Lines for the agent's file (TOML).
    pub agent: String,
    /// Address on which to listen. If empty, any free port of 127.0.0.1.
    pub listen: String,
    /// Environment variables of the agent, by name.
    pub variables: Vec<(String, String)>,
}

impl Settings {
    /// Default settings, except that agents report every 200 ms.
    #[must_use]
    pub fn quick() -> Self {
        Self { allocator: "step = \"200ms\"\n".into(), ..Self::default() }
    }

    /// Adds lines to the agent's file.
    #[must_use]
    pub fn agent(mut self, lines: &str) -> Self {
        self.agent.push_str(lines);
        self
    }

    /// Adds an environment variable of the agent.
    #[must_use]
    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.into(), value.into()));
        self
    }

    /// Adds lines to the allocator's file.
    #[must_use]
    pub fn allocator(mut self, lines: &str) -> Self {
        self.allocator.push_str(lines);
        self
    }
}
