# A three-node cluster on one machine. In this directory, store two secrets in .env once, and then start the cluster:
#
#   (umask 077; set -C; printf 'LACEWING_COOKIE=%s\nLACEWING_PASSWORD=%s\n' $(openssl rand -hex 32) $(openssl rand -hex 16) >.env)
#   docker compose up --wait
#
# Log in to the console as admin, with the password in .env.
# The ports are published on loopback only, and match those that "make cluster" uses.
name: lacewing

x-node: &node
  image: lacewing:0.14.0
  pull_policy: never # n1 builds the image for all nodes
  restart: unless-stopped
  stop_grace_period: 60s # longer than node.shutdown_timeout
  healthcheck: # the image's check, repeated more often; "up --wait" returns when all nodes accept clients
    test: [CMD, /lacewing-health]
    interval: 5s
    start_period: 15m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  LACEWING_NODE__COOKIE: ${LACEWING_COOKIE:?set it to a random secret that the nodes share}
  LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD: ${LACEWING_PASSWORD:?set it to the initial password of the admin user}
  LACEWING_CLUSTER__LISTEN: "5370"
  LACEWING_CLUSTER__DISCOVERY: static
  LACEWING_CLUSTER__STATIC__SEEDS: lacewing@n1,lacewing@n2,lacewing@n3
  LACEWING_MQTT__ALLOW_ANONYMOUS: "true" # every client gets in; change this to auto before you add users or publish a port more widely

services:
  n1:
    <<: *node
    build: ../..
    environment:
      <<: *environment
      LACEWING_NODE__NAME: lacewing@n1
    ports: ["127.0.0.1:1883:1883", "127.0.0.1:8080:8080", "127.0.0.1:18083:18083"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment:
      <<: *environment
      LACEWING_NODE__NAME: lacewing@n2
    ports: ["127.0.0.1:1884:1883", "127.0.0.1:8081:8080", "127.0.0.1:18084:18083"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment:
      <<: *environment
      LACEWING_NODE__NAME: lacewing@n3
    ports: ["127.0.0.1:1885:1883", "127.0.0.1:8082:8080", "127.0.0.1:18085:18083"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:
