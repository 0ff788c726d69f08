# Writes a random note into its volume once, and records that it was asked to stop.
services:
  notes:
    image: busybox
    restart: always
    command:
      - sh
      - -c
      - |
        [ -e /data/note ] || cat /proc/sys/kernel/random/uuid > /data/note
        trap 'echo TERM > /data/signal; exit 1' TERM
        sleep 9006 &
        wait
    volumes:
      - data:/data
volumes:
  data:
