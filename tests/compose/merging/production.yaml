services:
  web:
    environment: [STAGE]
    extra_hosts: {b: 10.0.0.2}
    ulimits: {nofile: 256}
    dns: [10.0.0.53, 10.0.0.54]
    secrets: [key]
