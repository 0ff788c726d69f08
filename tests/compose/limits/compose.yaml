# Limits, privileges and namespaces.
x-base: &base
  image: headroom-test/busybox:1
  command: sleep 1000
  stop_grace_period: 1s
services:
  confined:
    <<: *base
    read_only: true
    cap_drop: [ALL]
    cap_add: [CAP_NET_BIND_SERVICE]
    security_opt: ["no-new-privileges:true", seccomp=allow.json]
    sysctls: [net.core.somaxconn=2048]
    ulimits: {nofile: {soft: 512, hard: 1024}, nproc: 300}
    pids_limit: 50
    shm_size: 16m
    oom_score_adj: 200
  sized:
    <<: *base
    cpus: 0.5
    cpu_shares: 512
    mem_limit: 64m
    mem_reservation: 32m
  unlimited:
    <<: *base
    cpus: 0
    mem_limit: 0
    restart: on-failure:0
  devices:
    <<: *base
    devices: ["/dev/zero:/dev/other:r", /dev/full]
    device_cgroup_rules: [c 1:3 mr]
    security_opt: [seccomp:unconfined]
    ipc: shareable
  joiner:
    <<: *base
    ipc: service:devices
    pid: service:devices
  host:
    <<: *base
    ipc: host
    pid: host
    uts: host
    cgroup: host
