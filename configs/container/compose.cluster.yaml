# Three Bulkhead nodes with TLS on one machine. Build the image as the Dockerfile says, then run in
# this directory:
#
#   docker compose -f compose.cluster.yaml up -d --wait
#
# The first start writes the configurations, certificates and secrets to ./cluster. n1 creates the
# cluster, and n2 and n3 join it. Back up ./cluster/cluster.key. See docs/deploy/containers.md.
name: bulkhead-cluster

# compose.yaml explains these settings.
x-node: &node
  image: &image ${BULKHEAD_IMAGE:-localhost/bulkhead}
  depends_on:
    init: {condition: service_completed_successfully}
  healthcheck:
    test: [CMD, bulkhead, health]
    interval: 5s
    timeout: 5s
    start_period: 1m
  restart: unless-stopped
  stop_grace_period: 90s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges, seccomp=unconfined, apparmor=unconfined]

services:
  init:
    image: *image
    command: [config, init, --dir, /config, --owner, "65532", --tls-name, "${BULKHEAD_TLS_NAME:-localhost}", n1, n2, n3]
    user: "0:0"
    network_mode: none
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE]
    volumes: ["./cluster:/config:z"]

  # Each node sees only its own directory, without the key of the certificate authority. The cluster
  # port, 8082, is not published.
  n1:
    <<: *node
    ports: ["${BULKHEAD_BIND:-127.0.0.1}:8080:8080", "127.0.0.1:8081:8081"]
    volumes: ["./cluster/n1:/etc/bulkhead:ro,z", "n1:/var/lib/bulkhead"]
  n2:
    <<: *node
    ports: ["${BULKHEAD_BIND:-127.0.0.1}:8090:8080", "127.0.0.1:8091:8081"]
    volumes: ["./cluster/n2:/etc/bulkhead:ro,z", "n2:/var/lib/bulkhead"]
  n3:
    <<: *node
    ports: ["${BULKHEAD_BIND:-127.0.0.1}:8100:8080", "127.0.0.1:8101:8081"]
    volumes: ["./cluster/n3:/etc/bulkhead:ro,z", "n3:/var/lib/bulkhead"]

volumes:
  n1:
  n2:
  n3:
