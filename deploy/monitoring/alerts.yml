# Alert rules for Prometheus (docs/guides/monitoring.md). They expect the allocators of one cluster.
groups:
  - name: headroom
    rules:
      - alert: HeadroomNoLeader
        expr: absent(headroom_leader == 1)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No allocator leads, or Prometheus cannot read its metrics
          description: Running tasks go on, but none starts. See `journalctl -u headroom-allocator`.

      - alert: HeadroomRegistryReadOnly
        expr: headroom_registry_ok == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The allocator cannot write its registry
          description: New jobs are refused. `headroom status` has the reason, which is often a full disk.

      - alert: HeadroomStoreFailing
        expr: headroom_store_ok == 0 or headroom_store_owned == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The allocator cannot write to its store
          description: New results and checkpoints are not safe. `headroom status` has the reason and the next step.

      - alert: HeadroomStoreLostFiles
        expr: headroom_store_lost_files > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The store lacks {{ $value }} files, and no node has sent them again
          description: "`headroom inspect` shows what a job lacks. A backup may have the files."

      - alert: HeadroomStoreFullForUsers
        expr: headroom_store_full_users > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The results of {{ $value }} users wait on their nodes
          description: "`headroom status` names the users. Raise `store_user_mib`, or have them delete jobs."

      - alert: HeadroomCheckpointsFailing
        expr: headroom_store_failing_checkpoints > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The checkpoints of {{ $value }} tasks are not saved
          description: "`headroom events --kind checkpoint` has the reasons."

      - alert: HeadroomNodesDisconnected
        expr: headroom_agents_known - headroom_agents_connected > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes do not answer"
          description: "`headroom nodes` names them. After `agent_timeout` they are removed, and this alert ends."

      - alert: HeadroomNodesRemoved
        expr: increase(headroom_events_total{kind="node.removed"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: Nodes were removed from the cluster in the last hour
          description: "`headroom events --kind node` names them."

      - alert: HeadroomJobFailing
        expr: headroom_job_failing{kind=~"service|compose|cron"} > 0
        # A single crash counts as failing for 5 minutes.
        for: 6m
        labels: { severity: warning }
        annotations:
          summary: The job {{ $labels.owner }}/{{ $labels.name }} is failing
          description: "`headroom inspect` shows its attempts, and `headroom logs` its output."

      - alert: HeadroomServiceDown
        expr: >-
          headroom_job_running_tasks{kind=~"service|compose"} == 0
          and headroom_job_waiting_tasks > 0
          and headroom_job_failing == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: No task of {{ $labels.owner }}/{{ $labels.name }} runs
          description: "`headroom why` says what it waits for."

      - alert: HeadroomJobsFailed
        expr: increase(headroom_events_total{kind="job.failed"}[15m]) > 0
        labels: { severity: info }
        annotations:
          summary: Jobs have failed in the last 15 minutes
          description: "`headroom events --kind job.failed` names them."

      - alert: HeadroomManyPreemptions
        expr: >-
          increase(headroom_events_total{kind="task.preempted"}[1h])
          > ignoring (kind) clamp_min(increase(headroom_launches_total[1h]) / 4, 5)
        for: 15m
        labels: { severity: info }
        annotations:
          summary: More than a quarter of all launches were preempted in the last hour
          description: Lent work is lost. `headroom lending report` shows where.

      - alert: HeadroomWebhookFailing
        expr: headroom_webhook_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The webhook {{ $labels.webhook }} gets no events
          description: The allocator's log has the reason. Events wait for a day.
