# A minimal node that listens on loopback only, without TLS. It does not need root, but you must own
# DATA_DIR. The distribution packages create the cluster key; otherwise create it once:
#   (umask 077; mkdir -p /var/lib/bulkhead; openssl rand -hex 32 > /var/lib/bulkhead/cluster.key)
# The first start creates DATA_DIR/admin.token. Pass it to the CLI with --token-file.
node_id: node-1
data_dir: /var/lib/bulkhead
listen: 127.0.0.1:8080
admin: {listen: "127.0.0.1:8081"}
cluster: {key_file: /var/lib/bulkhead/cluster.key}
isolation: {mode: standard}
