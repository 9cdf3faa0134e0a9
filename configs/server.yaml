# One node of Bulkhead in production; `bulkhead server --config FILE` reads it,
# strictly. From `worker` on the values are the defaults.

node_id: node-1
data_dir: /var/lib/bulkhead            # ids, Raft log, journals and request logs; keep it on a local disk

listen: ":8080"                        # clients; host:port
tls:                                   # of this port and the admin port
  cert_file: /etc/bulkhead/tls.crt
  key_file: /etc/bulkhead/tls.key

admin:
  listen: ":8081"
  # token_file: PATH                   # default: DATA_DIR/admin.token; made on first start where it is missing

cluster:
  name: bank-prod                      # secrets are bound to it: never change it
  # advertise: n1.example:8082         # opens the cluster port so that other nodes can join; see cluster/n1.yaml
  key_credential: cluster-key          # from systemd; or key_file: PATH (mode 0600)

slices:                                # what the model servers of all tenants together may have of this machine
  cpu: 0                               # cores; 0 = all
  memory: 0                            # 0 = half of it
  mig: []                              # UUIDs of the GPUs that `bulkhead gpu prepare` puts into MIG mode, or [all]

engines: []                            # folders of programs that serve models, such as /opt/llama, beside /usr and the PATH

isolation:
  mode: standard                       # strict: every layer or no start; standard: all that need no root; best-effort
  require: [cgroup]                    # layers to insist on beside the mode's; systemd delegates the cgroup

worker:                                # bounds of every tenant's process
  idle_timeout: 15m                    # 0s = never hibernate
  memory_max: 192MiB
  cpu_weight: 100
  cpu_quota: 0                         # percent of one core; 0 = no limit
  pids_max: 128
  nofile: 8192
  queue_len: 1024
  queue_timeout: 30s
  keep_alive: 15s                      # a comment in a stream that is silent for so long
  receipt_interval: 1s                 # longest time until usage reaches the ledger

gateway:                               # per-tenant limits of the shared listener
  connections: 1024
  in_flight: 128
  buffered_bytes: 16MiB
  max_body: 32MiB
  min_body_rate: 1KiB                  # per second; slower clients are cut
  header_timeout: 5s
  write_timeout: 30s                   # for a client to take a chunk
  response_timeout: 15m                  # longest silence of an upstream
  rejection_delay: 100ms                          # a refusal over these is held back so long
  max_delayed_rejections: 512
  drain_notice: 0s                     # with a balancer 10s: from the end of readiness to the end of service
  drain_timeout: 30s
  origins: []                          # web pages that may call the API from a browser, e.g. [https://chat.bank.example]

balancer:                              # who may say from which address a client comes
  addresses: []                        # such as [10.20.0.1/32]
  client: ""                           # proxy-protocol, or x-forwarded-for

egress:                                # the way out to the providers
  proxies: {}                          # such as corp: {url: "http://proxy.bank.example:3128", user: bulkhead, password_file: /etc/bulkhead/proxy.pw}
  proxy: ""                            # of providers that name none; "": they are reached directly
  no_proxy: []                         # hosts, .domains and networks that it does not count for
  allow: []                            # reserved networks that providers may be in, such as [100.64.0.0/10]

journal:                               # of each tenant
  segment: 4MiB
  quota: 1GiB                          # responses above 16 KiB that are kept for retries take at most a quarter of it in 24 hours
  min_free: 256MiB                     # below this much free disk requests are refused

telemetry:                             # see docs/monitoring.md
  endpoint: ""                         # of an OpenTelemetry collector, such as http://collector:4318
  ca_file: ""
  trace_one_in: 100                    # and every error
  interval: 1m                         # between two exports of metrics
  tenants: 250                         # that metrics name; later ones are merged
  token_file: ""                       # that /metrics wants; set it where tenants' people reach the admin port

log:
  level: info
