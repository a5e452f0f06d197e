# Two servers and a tiebreaker, each on a Linux machine of its own; see docs/guides/two-servers.md.
#
# On each machine, put a file .env with the mode 600 beside this one. Only THIS_HOST differs between the machines:
#
#   THIS_HOST=10.0.0.1
#   SEEDS=lacewing@10.0.0.1,lacewing@10.0.0.2,lacewing@10.0.0.3
#   LACEWING_COOKIE=...      # from: openssl rand -hex 32
#   LACEWING_PASSWORD=...    # of the console's user admin
#
# Then start one service on each machine. The commands return when all three run:
#
#   docker compose -f two-servers.yaml up --wait server        # on both servers
#   docker compose -f two-servers.yaml up --wait tiebreaker    # on the third machine
name: lacewing

x-node: &node
  image: lacewing:0.14.0
  build: ../..
  pull_policy: never
  network_mode: host # the nodes use the machines' addresses, and see those of their clients
  restart: unless-stopped
  stop_grace_period: 60s # longer than node.shutdown_timeout
  volumes: ["data:/data"]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

# Add your access settings here, so that all nodes have them.
x-environment: &environment
  LACEWING_NODE__NAME: lacewing@${THIS_HOST:?set it to the address at which the other machines reach this one}
  LACEWING_NODE__COOKIE: ${LACEWING_COOKIE:?set it to a random secret that the nodes share}
  LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD: ${LACEWING_PASSWORD:?set it to the initial password of the admin user}
  LACEWING_CLUSTER__DISCOVERY: static
  LACEWING_CLUSTER__STATIC__SEEDS: ${SEEDS:?set it to the names of all three nodes}

# The two services share a node name and a volume. Their profiles keep a command that names no service from starting both.
# To stop a node, name its service too: docker compose -f two-servers.yaml down server
services:
  server:
    <<: *node
    profiles: [server]
    environment: *environment
  tiebreaker:
    <<: *node
    profiles: [tiebreaker]
    environment:
      <<: *environment
      LACEWING_CLUSTER__ROLE: tiebreaker
    mem_limit: 256m

volumes:
  data:
