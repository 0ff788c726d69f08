# What runs in a container, and as whom.
x-base: &base
  image: headroom-test/busybox:1
  command: sleep 1000
  stop_grace_period: 1s
services:
  plain: *base
  named:
    <<: *base
    container_name: the-named-one
    hostname: box
    domainname: example.test
    user: "1000:1000"
    group_add: ["44"]
    working_dir: /tmp
    entrypoint: [sh, -c]
    command: [exec sleep 1000]
    environment: {NUMBER: 1.10, SWITCH: True, EMPTY: "", DOLLAR: $$HOME}
    labels: [traefik.enable=true, bare]
    init: true
    stop_signal: SIGINT
    restart: unless-stopped
  terminal:
    <<: *base
    command: sh
    tty: true
    stdin_open: true
  checked:
    <<: *base
    healthcheck: {test: ls /marker, interval: 1s, timeout: 2s, retries: 4, start_period: 3s}
    logging: {driver: json-file, options: {max-size: 1m, max-file: 2}}
    post_start: [{command: sh -c 'echo $$WORD > /tmp/hook', environment: {WORD: ran}}]
  unchecked:
    <<: *base
    healthcheck: {disable: true}
    logging: {options: {max-size: 2m}}
    runtime: runc
    platform: linux
