# Several files, which .env names.
name: Merging.
x-base: &base
  image: headroom-test/busybox:1
  command: sleep 1000
  stop_grace_period: 1s
services:
  web:
    <<: *base
    environment: {STAGE: development, NOTE: $NOTE}
    env_file: [conf/first.env, conf/second.env]
    extra_hosts: ["a:10.0.0.1"]
    ulimits: {nofile: 512}
    dns: [10.0.0.53]
    secrets: [key]
  extra:
    <<: *base
    profiles: [extra]
secrets:
  key: {file: conf/first.env}
