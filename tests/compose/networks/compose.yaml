# Networks, names and ports.
x-base: &base
  image: headroom-test/busybox:1
  command: sleep 1000
  stop_grace_period: 1s
services:
  db:
    <<: *base
    networks:
      back: {ipv4_address: 10.215.7.10, aliases: [store]}
    expose: [5432, 6000-6001/udp]
  web:
    <<: *base
    networks:
      back:
      front: {aliases: [www], priority: 5}
    links: ["db:database"]
    ports: ["127.0.0.1:26180:80", "127.0.0.1:26181-26183:81-83/udp"]
    dns: 10.215.7.53
    dns_search: [example.test]
    dns_opt: ["ndots:2"]
    extra_hosts: {mail: 10.215.7.25}
  sidecar:
    <<: *base
    network_mode: service:web
  pool:
    <<: *base
    deploy: {replicas: 2}
    ports: ["127.0.0.1:26190-26192:80"]
  alone:
    <<: *base
    network_mode: none
networks:
  front:
    labels: {tier: front}
    driver_opts: {com.docker.network.driver.mtu: 1400}
  back:
    internal: true
    ipam:
      config: [{subnet: 10.215.7.0/24, ip_range: 10.215.7.128/25, gateway: 10.215.7.1}]
