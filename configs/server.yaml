# An annotated production node. Check it with `bulkhead config validate -c FILE` and start it with
# `bulkhead server -c FILE`. All values from `worker` onward are the defaults. `bulkhead config init`
# writes a shorter file together with the certificates and keys; see docs/deploy/cluster.md.

node_id: node-1
data_dir: /var/lib/bulkhead            # IDs, Raft log, journals and request logs; use a local disk

listen: ":8080"                        # host:port of the inference API
tls:                                   # used for the inference and admin ports
  cert_file: /etc/bulkhead/tls.crt
  key_file: /etc/bulkhead/tls.key      # must not be accessible to other users
  # ca_file: /etc/bulkhead/ca.crt      # the issuer of the nodes' certificates; default: the system's roots
  # names: [gateway.example.com]       # names that the certificate must cover; default: the host of cluster.advertise

admin:
  listen: ":8081"
  # token_file: PATH                   # default: DATA_DIR/admin.token; created on first start if missing

cluster:
  name: bank-prod                      # never change it: encrypted secrets are bound to it
  # advertise: n1.example.com:8082     # address that the other nodes dial; opens the cluster port
  # join: ["https://n2.example.com:8081"] # members whose cluster this node joins at its first start
  # raft_multiplier: 1                 # 1 to 10, the same on every node; raise it if machines stall
  key_credential: cluster-key          # a systemd credential; or use key_file: PATH (mode 0600)

node:                                  # properties of this machine that are used to place tenants
  labels: {zone: a}                    # tenants can require labels with spec.placement.labels
  capacity: {memory: 0, cpu: 0}        # total for all workers, such as 48GiB and 7.5; 0 = unlimited

slices:                                # total resources of this machine for all tenants' model servers
  cpu: 0                               # cores; 0 = all
  memory: 0                            # 0 = half of the machine's memory
  mig: []                              # UUIDs of the GPUs that `bulkhead gpu prepare` puts into MIG mode, or [all]

engines: []                            # directories with model server programs besides /usr and PATH, e.g. /opt/llama

isolation:
  mode: standard                       # strict: require all layers; standard: those that work without root; best-effort
  require: [cgroup]                    # layers to require in addition to the mode's; systemd delegates the cgroup

worker:                                # limits of each tenant's worker process
  idle_timeout: 15m                    # 0s = never hibernate
  memory_max: 192MiB
  cpu_weight: 100
  cpu_quota: 0                         # percent of one core; 0 = no limit
  pids_max: 128
  nofile: 8192
  queue_len: 1024
  queue_timeout: 30s
  keep_alive: 15s                      # send an SSE comment when a stream is idle for this long
  receipt_interval: 1s                 # maximum delay before usage reaches the ledger

gateway:                               # per-tenant limits of the shared listener
  connections: 1024
  in_flight: 128
  buffered_bytes: 16MiB
  max_body: 32MiB
  min_body_rate: 1KiB                  # per second; slower clients are disconnected
  header_timeout: 5s
  write_timeout: 30s                   # maximum time for a client to accept a chunk
  response_timeout: 15m                # maximum time without data from an upstream
  rejection_delay: 100ms               # delay before rejecting a request that exceeds these limits
  max_delayed_rejections: 512
  drain_notice: 0s                     # time between failing readiness and draining; use 10s behind a load balancer
  drain_timeout: 30s
  origins: []                          # CORS origins that may call the API from a browser, e.g. [https://chat.bank.example]

balancer:                              # load balancers that are trusted to report the client's address
  addresses: []                        # such as [10.20.0.1/32]
  client: ""                           # proxy-protocol, or x-forwarded-for

egress:                                # outbound connections to providers
  proxies: {}                          # such as corp: {url: "http://proxy.bank.example:3128", user: bulkhead, password_file: /etc/bulkhead/proxy.pw}
  proxy: ""                            # default proxy for providers; "" = connect directly
  no_proxy: []                         # hosts, .domains and networks that bypass the default proxy
  allow: []                            # reserved networks that providers may be in, such as [100.64.0.0/10]

journal:                               # settings of each tenant's journal
  segment: 4MiB
  quota: 1GiB                          # responses over 16 KiB stored for retries use at most a quarter of it per 24 hours
  min_free: 256MiB                     # requests are rejected when less disk space is free

telemetry:                             # see docs/operate/monitoring.md
  endpoint: ""                         # URL of an OpenTelemetry collector, such as http://collector:4318
  ca_file: ""
  trace_one_in: 100                    # sampling rate; errors are always traced
  interval: 1m                         # interval between metric exports
  tenants: 250                         # maximum number of tenant labels in metrics; further tenants are merged
  token_file: ""                       # token required by /metrics; set it if tenant users can reach the admin port

log:
  level: info
