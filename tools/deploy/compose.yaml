# Three nodes on one machine: see docs/operating/containers.md.
name: palisade

x-container: &container
  image: palisade
  # The service `init` builds the image. No registry has it.
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  depends_on:
    init:
      condition: service_completed_successfully
  restart: unless-stopped
  # A shutdown takes at most 18 s.
  stop_grace_period: 25s
  # A node uses half of this limit for rows. Without one, each would use half of the machine.
  mem_limit: 2g
  ulimits:
    nofile: 65536
  environment:
    # For `docker compose exec node-0 palisade ...`.
    PALISADE_CONNECT: 127.0.0.1:7000
    PALISADE_CA_FILE: /etc/palisade/ca.crt
    PALISADE_KEY_FILE: /etc/palisade/admin.key
  # With /readyz, `docker compose up --wait` returns when the nodes serve. It needs no TLS.
  healthcheck:
    test: [CMD, curl, -fsS, --noproxy, "*", "http://127.0.0.1:7600/readyz"]
    interval: 5s
    timeout: 5s
    start_period: 60s

services:
  # Writes the configurations, the secret, the keys and the certificates at the first start.
  init:
    <<: *container
    build:
      context: ../..
      dockerfile: tools/deploy/Dockerfile
    command: >-
      init --if-missing --hosts node-0,node-1,node-2 --shards 1 --listen 0.0.0.0
      --data-dir /var/lib/palisade --out /etc/palisade --authority /var/lib/palisade/authority
    network_mode: none
    healthcheck:
      disable: true
    # No node mounts the volume with the key of the authority.
    volumes: ["config:/etc/palisade", "authority:/var/lib/palisade"]

  node-0:
    <<: *node
    command: start --config /etc/palisade/node-0.toml
    ports: ["127.0.0.1:7000:7000", "127.0.0.1:7600:7600", "127.0.0.1:7900:7900"]
    volumes: ["config:/etc/palisade:ro", "data-0:/var/lib/palisade"]

  node-1:
    <<: *node
    command: start --config /etc/palisade/node-1.toml
    ports: ["127.0.0.1:7001:7000", "127.0.0.1:7601:7600", "127.0.0.1:7901:7900"]
    volumes: ["config:/etc/palisade:ro", "data-1:/var/lib/palisade"]

  node-2:
    <<: *node
    command: start --config /etc/palisade/node-2.toml
    ports: ["127.0.0.1:7002:7000", "127.0.0.1:7602:7600", "127.0.0.1:7902:7900"]
    volumes: ["config:/etc/palisade:ro", "data-2:/var/lib/palisade"]

volumes:
  authority:
  config:
  data-0:
  data-1:
  data-2:
