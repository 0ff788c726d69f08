# The client asks by name, and by the first address of that name. The server listens only after a while.
name: redeploy
services:
  api:
    image: busybox
    command: sh -c 'sleep 5; echo ${VERSION} > /index.html; exec httpd -f -p 80 -h /'
    stop_grace_period: 1s
    deploy: {update_config: {order: start-first}}
  client:
    image: busybox
    command:
      - sh
      - -c
      - |
        until wget -qO /dev/null http://api; do sleep 1; done
        first=$$(ping -c 1 api | sed -n 's/.*from \([0-9.]*\).*/\1/p')
        while sleep 1; do for host in api $$first; do wget -qO- http://$$host || echo failed; done; done >> /out/answers
    stop_grace_period: 1s
    volumes:
      - ./out:/out
