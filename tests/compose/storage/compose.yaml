# Volumes, paths of the host, memory, secrets and configs.
x-base: &base
  image: headroom-test/busybox:1
  command: sleep 1000
  stop_grace_period: 1s
services:
  mounts:
    <<: *base
    volumes:
      - data:/data
      - memory:/memory
      - ../storage/token.txt:/up:ro
      - ./token.txt:/labelled:ro,z
      - {type: volume, source: empty, target: /empty, read_only: true, volume: {nocopy: true}}
    tmpfs: ["/run:exec,mode=1750,uid=7,size=1m", /scratch]
  files:
    <<: *base
    secrets: [of_file, {source: of_variable, target: password, mode: 0440}]
    configs: [{source: of_text, target: /tmp/settings.ini}]
volumes:
  data:
    labels: {backup: daily}
  empty:
  memory:
    driver_opts: {type: tmpfs, device: tmpfs, o: size=1m}
secrets:
  of_file: {file: token.txt}
  of_variable: {environment: PASSWORD}
configs:
  of_text: {content: "level=${LEVEL}"}
