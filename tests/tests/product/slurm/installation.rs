//! `headroom slurm install`.

use headroom_test_support::write_script;
use headroom_tests::{Started, Workspace, program};
use std::fs;

#[test]
fn another_slurm_is_named_and_never_overwritten() {
    let workspace = Workspace::new();
    let (home, other) = (workspace.path(), workspace.path().join("other"));
    fs::create_dir(&other).expect("a directory");
    write_script(other.join("squeue"), "#!/bin/sh\n");
    let install = |directory: &[&str]| {
        let mut command = program("headroom");
        command
            .args(["slurm", "install"])
            .args(directory)
            .env("HOME", home)
            .env("PATH", &other)
            .current_dir(home);
        Started::new(command, home).done()
    };
    for directory in [&[][..], &["other"]] {
        let done = install(directory);
        assert!(
            done.code != 0
                && done.err.contains("other/squeue")
                && done.err.contains("nothing was changed"),
            "{done:?}"
        );
    }
    assert!(!home.join(".local").exists() && !other.join("sbatch").exists());
    for _ in 0..2 {
        let done = install(&["own"]);
        assert!(
            done.code == 0
                && done.err.contains("another Slurm")
                && done.out.contains("export PATH="),
            "{done:?}"
        );
    }
    assert!(home.join("own/sbatch").is_symlink());
}
