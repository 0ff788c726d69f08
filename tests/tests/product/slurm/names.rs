//! Names from another site's scripts are refused, or mean what the operator has defined.

use super::{LENDS, OWN, Site};
use headroom_tests::Settings;

const ALIASES: &str = r#"
[slurm_aliases]
partitions.private = { partition = "guaranteed", constraint = "vault" }
qos.long = {}
features.hipaa = "vault"
"#;

#[test]
fn a_job_runs_where_its_names_say_or_not_at_all() {
    let vault = format!("{OWN}[attributes]\nroom = \"vault\"\n");
    let settings = Settings::quick().allocator(ALIASES);
    let Some(site) = Site::start_with_settings(&settings, &[LENDS, OWN, &vault], |agent| agent)
    else {
        return;
    };
    for (line, cause) in [
        ("sbatch -p guaranted --wrap true", "invalid partition specified: guaranted"),
        ("SBATCH_QOS=short sbatch --wrap true", "--qos specified: short"),
        ("sbatch -C ib --wrap true", "the feature ib"),
        ("salloc -w vault1 true", "--nodelist has vault1"),
        ("srun --reservation=mine true", "--reservation specified: mine"),
        (r"printf '#!/bin/sh\n#BSUB -w done(7)\n' | sbatch", "#BSUB -w done(7)"),
        ("squeue -A lab", "--account"),
        ("squeue -p privat", "privat"),
        ("scancel -M other 1", "No cluster \"other\""),
    ] {
        let done = site.run(line);
        assert!(done.code != 0 && done.err.contains(cause), "{line}: {done:?}");
    }
    assert_eq!(site.out("sacct -Xn"), "");

    let place = "sh -c 'echo $SLURM_JOB_PARTITION $SLURMD_NODENAME'";
    assert_eq!(site.out(&format!("srun -p private -q long {place}")), "guaranteed node3");
    assert_eq!(site.out(&format!("srun -p guaranteed -C hipaa {place}")), "guaranteed node3");
    let step = site.out("sbatch -QW -p private -o out --wrap 'srun -C ib true' || cat out");
    assert!(step.contains("--constraint differs from the job's"), "{step}");

    site.out("sbatch -H -J aliased -p private --wrap true");
    site.out(r"printf '#!/bin/sh\n#PBS -r n -q guaranteed\n' | sbatch -H -J plain");
    assert_eq!(site.out("squeue -h -p private -o %j"), "aliased");
    site.out("scancel -p private");
    site.until("[ \"$(squeue -h -o %j)\" = plain ]");
    assert_eq!(site.out("scontrol show job $(squeue -h -o %i) | grep -o 'Requeue=.'"), "Requeue=0");
}
