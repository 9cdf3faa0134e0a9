# The first node of a three-node cluster; n2.yaml and n3.yaml configure the others. Install each
# file as /etc/bulkhead/server.yaml on its machine. Omitted fields have the defaults listed in
# ../server.yaml. This file does not control membership: run `bulkhead cluster init` on the first
# node and `bulkhead cluster join` on the others while they are stopped.
node_id: n1                            # unique in the cluster; never change it
data_dir: /var/lib/bulkhead            # use a local disk; the slowest disk of a quorum limits all writes

listen: ":8080"                        # any node serves any client: put all three behind a load balancer or DNS name
tls:                                   # on every node, must be valid for the name that clients use
  cert_file: /etc/bulkhead/tls.crt
  key_file: /etc/bulkhead/tls.key

admin:
  listen: ":8081"                      # health check for the load balancer: /readyz returns 200 while the node can serve
  # token_file: PATH                   # default: DATA_DIR/admin.token; a joining node adopts the cluster's token

cluster:
  name: bank-prod                      # the same on every node; never change it: encrypted secrets are bound to it
  listen: ":8082"                      # only the other nodes need access; mutual TLS 1.3 with the cluster's own CA
  advertise: n1.bank.example:8082      # address that the other nodes dial; to change it, edit and restart
  key_credential: cluster-key          # the same key on every node; keep a copy outside the cluster. If you use
                                       # key_file: PATH instead, init creates the key and join copies it
  raft_multiplier: 1                   # 1 to 10, the same on every node; raise it if machines stall (busy hypervisors)

isolation:
  mode: standard
  require: [cgroup]

node:                                  # properties of this machine that are used to place tenants
  labels: {zone: a}                    # tenants can require labels with spec.placement.labels
  capacity:                            # total for all workers; omitted or 0 = unlimited
    memory: 48GiB
    cpu: 12                            # cores; fractions such as 7.5 are allowed
