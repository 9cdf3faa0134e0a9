# One Bulkhead node with TLS. Build the image as the Dockerfile says, then run in this directory:
#
#   docker compose up -d --wait
#
# The first start writes the configuration, certificates and secrets to ./single. Back up
# ./single/cluster.key. See docs/deploy/containers.md.
name: bulkhead

services:
  # Creates the files that are missing in ./single and exits. It runs as root only to give the node's
  # files to the node's user.
  init:
    image: &image ${BULKHEAD_IMAGE:-localhost/bulkhead}
    command: [config, init, --dir, /config, --owner, "65532", --tls-name, "${BULKHEAD_TLS_NAME:-localhost}", n1]
    user: "0:0"
    network_mode: none
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE]
    volumes:
      - ./single:/config:z

  n1:
    image: *image
    depends_on:
      init: {condition: service_completed_successfully}
    ports:
      - ${BULKHEAD_BIND:-127.0.0.1}:8080:8080 # inference API
      - 127.0.0.1:8081:8081 # admin API, console and metrics
    volumes:
      - ./single/n1:/etc/bulkhead:ro,z
      - n1:/var/lib/bulkhead
    healthcheck:
      test: [CMD, bulkhead, health]
      interval: 5s
      timeout: 5s
      start_period: 1m
    restart: unless-stopped
    stop_grace_period: 90s # longer than gateway.drain_timeout, so that running requests finish
    read_only: true
    cap_drop: [ALL]
    security_opt:
      - no-new-privileges
      # Docker's default profiles forbid the namespaces that isolate tenants from each other. Each worker
      # applies its own, much stricter seccomp filter.
      - seccomp=unconfined
      - apparmor=unconfined

volumes:
  n1:
