//! Keys of the settings files. A program lists them when it finds one that it does not know.

use super::Surface;
use headroom_tests::program;
use std::fs;

/// Similar to no key, so that no single one is suggested.
const UNKNOWN: &str = "qqqqqqqq";
const TABLES: [(&str, &[&str]); 2] = [
    (
        "headroom-allocator",
        &[
            "",
            "lending",
            "roles.NAME",
            "roles.NAME.limit",
            "slurm_aliases",
            "slurm_aliases.partitions.NAME",
            "webhooks.NAME",
            "completed",
            "log",
        ],
    ),
    ("headroom-agent", &[""]),
];

pub(crate) fn all() -> Surface {
    let dir = tempfile::tempdir().expect("a directory");
    let mut found = Surface::new();
    for (name, tables) in TABLES {
        for table in tables {
            let file = dir.path().join("settings.toml");
            let header = if table.is_empty() { String::new() } else { format!("[{table}]\n") };
            fs::write(&file, format!("{header}{UNKNOWN} = 1\n")).expect("written");
            let output = program(name).arg("--config").arg(&file).output().expect(name);
            let text = String::from_utf8_lossy(&output.stderr).into_owned();
            let (_, keys) =
                text.split_once("expected ").unwrap_or_else(|| panic!("{table}: {text}"));
            // Every second part is a key: `a`, `b`.
            let keys = keys.split('`').skip(1).step_by(2);
            found.extend(keys.map(|key| format!("{name}.toml [{table}] {key}")));
        }
    }
    found
}
