# The smallest useful node: loopback only, without TLS; root is not needed, but
# DATA_DIR must be yours. The cluster key is made by the package, or by you, once:
#   (umask 077; mkdir -p /var/lib/bulkhead; openssl rand -hex 32 > /var/lib/bulkhead/cluster.key)
# The first start makes DATA_DIR/admin.token, for --token-file of the command line.
node_id: node-1
data_dir: /var/lib/bulkhead
listen: 127.0.0.1:8080
admin: {listen: "127.0.0.1:8081"}
cluster: {key_file: /var/lib/bulkhead/cluster.key}
isolation: {mode: standard}
