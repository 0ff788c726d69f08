//! `headroom job logs`, and `headroom exec` by a service's name.

use super::shell;
use headroom_tests::{Cluster, LONG, wait_until};

/// `web` numbers its starts, and fails when the file `crash` appears in its sandbox. `db` outlives its job.
const PROJECT: &str = r#"
name: app
services:
  web:
    x-headroom:
      command:
        - sh
        - -c
        - echo >> STARTS; n=$$(wc -l < STARTS); echo out $$n; echo err $$n >&2;
          until test -e crash; do sleep 0.1; done; exit 3
    healthcheck: {test: echo checked, interval: 100ms}
    restart: always
  db:
    x-headroom: {command: [sh, -c, 'trap "" TERM; echo ready >&2; exec sleep 1000']}
    stop_grace_period: 2s
"#;

#[test]
fn the_logs_of_a_service_have_both_streams_of_all_starts() {
    let Some(cluster) = Cluster::quick() else { return };
    let starts = cluster.workspace.write("starts", "").display().to_string();
    let _ = cluster.workspace.write("compose.yaml", &PROJECT.replace("STARTS", &starts));
    let here = |line: &str| {
        let done = shell(&cluster, line);
        assert_eq!(done.code, 0, "{line}: {done:?}");
        (done.out, done.err)
    };
    here("$H job run");
    let mut followed = cluster.start(&["job", "logs", "-f", "app"]);
    followed.wait_for_output("app-web-1 | out 1\n", LONG);
    // The task's exit may kill the command that has caused it.
    here("$H exec web touch crash || [ $? = 137 ]");
    followed.wait_for_output("app-web-1 | out 2\n", LONG);
    wait_until("it has written both", || followed.err().contains("app-web-1 | err 2\n"));

    let (out, err) = here("$H job logs web");
    assert_eq!(out, "out 1\nout 2\n");
    assert_eq!(err, "err 1\nheadroom: app-web-1 failed with exit code 3\nerr 2\n");
    for last in ["$H job logs -n 1 app web", "$H job logs --latest web"] {
        assert_eq!(here(last), ("out 2\n".into(), "err 2\n".into()), "{last}");
    }
    assert!(here("$H job logs --stderr").0.contains("==> app-db-1 <==\nready\n"));
    assert_eq!(cluster.expect_success(&["exec", "app/db", "echo", "in"]), "in\n");
    assert!(shell(&cluster, "$H job logs app cache").err.contains("no service named"));

    cluster.expect_success(&["job", "stop", "app"]);
    let followed = followed.done();
    assert!(followed.code == 0 && followed.err.contains("app-db-1 | ready\n"), "{followed:?}");
    assert_eq!(here("$H job logs web").0, "out 1\nout 2\n", "also after the job's end");
}
