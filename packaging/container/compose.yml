# The same file on every host, beside a copy of the key: docker compose up -d
services:
  standfast:
    image: localhost/standfast # from ./run image
    pull_policy: never
    restart: unless-stopped
    network_mode: host
    cap_add: [NET_ADMIN, NET_RAW]
    read_only: true
    tmpfs: [/run, /tmp]
    stop_grace_period: 2m # Resources leave the node before it exits.
    environment:
      STANDFAST_NODES: 10.0.0.1,10.0.0.2
      STANDFAST_VIP: 10.0.0.100/24
      STANDFAST_CHECK: http://127.0.0.1/
    volumes:
      - state:/var/lib/standfast
      - ./key:/run/secrets/authkey:ro

volumes:
  state:
