# The second of three nodes; n1.yaml explains every field. Only node_id, advertise and the machine's
# labels and capacity differ.
node_id: n2
data_dir: /var/lib/bulkhead

listen: ":8080"
tls:
  cert_file: /etc/bulkhead/tls.crt
  key_file: /etc/bulkhead/tls.key

admin:
  listen: ":8081"

cluster:
  name: bank-prod
  listen: ":8082"
  advertise: n2.bank.example:8082
  key_credential: cluster-key
  raft_multiplier: 1

isolation:
  mode: standard
  require: [cgroup]

node:
  labels: {zone: b}
  capacity:
    memory: 48GiB
    cpu: 12
