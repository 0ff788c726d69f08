//! A crash in the middle of a migration.

use super::*;

/// A store of format 1 whose allocator dies at one of its writes, before or after that is durable.
struct Dying {
    format: u64,
    values: Values,
    epoch: Option<Epoch>,
    /// It dies when this reaches 0. Each write takes one off before it changes anything, and one afterwards.
    steps_left: i32,
}

impl Dying {
    fn step(&mut self) -> Result<(), RegistryError> {
        self.steps_left -= 1;
        if self.steps_left == 0 { Err(RegistryError::Deposed) } else { Ok(()) }
    }
}

impl Store for Dying {
    fn read(&mut self) -> Result<Snapshot, RegistryError> {
        let content =
            Content { values: self.values.clone(), epoch: self.epoch, ..Content::default() };
        Ok(Snapshot { path: "dying".into(), format: self.format, content })
    }

    fn migrate(&mut self, changes: Changes) -> Result<(), RegistryError> {
        self.step()?;
        for (key, value) in changes {
            self.values.remove(&key);
            self.values.extend(value.map(|value| (key, value)));
        }
        self.format = FORMAT;
        self.step()
    }

    fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), RegistryError> {
        self.step()?;
        self.epoch = Some(epoch);
        self.step()
    }

    fn commit(&mut self, _: &[Record]) -> Result<(), RegistryError> {
        unreachable!("a start commits no other records")
    }

    fn replace(&mut self, _: Epoch, _: &Content) -> Result<(), RegistryError> {
        unreachable!("a start replaces nothing")
    }
}

#[test]
fn the_next_start_finishes_a_migration() {
    let framework = |roles| {
        format!(
            r#"{{"name":"f",{roles},"user":"u","failover_timeout_ms":1,"accepts_revocable":true,"only_revocable":false}}"#
        )
    };
    let stored = |values: [&str; 3]| -> Values {
        let keys = ["framework/F1-7", "lost_agent/A1-2", "quota/web"].map(String::from);
        keys.into_iter().zip(values.map(Vec::from)).collect()
    };
    let old = stored([
        &framework(r#""role":"web""#),
        r#""n2 (lend-only)""#,
        r#"{"guarantee_milli":[1001,2000,0,0],"limit_milli":[4500,null,0,null]}"#,
    ]);
    let present = stored([
        &framework(r#""roles":["web"]"#),
        r#"{"hostname":"n2","lends_only":true}"#,
        r#"{"guarantee":{"cpus":1.001,"mem":2.0},"limit":{"cpus":4.5,"disk":0.0}}"#,
    ]);
    let expected =
        Content { values: present, ..Content::default() }.with_records().unwrap().records;
    for steps_left in 1..=4 {
        let mut store =
            Dying { format: 1, values: old.clone(), epoch: Some(Epoch::from(1)), steps_left };
        assert!(begin(&mut store, None).is_err(), "it has not died at step {steps_left}");
        assert_eq!(begin(&mut store, None).unwrap().1, expected);
        assert_eq!((store.format, store.load().unwrap().records), (FORMAT, expected.clone()));
    }
}
