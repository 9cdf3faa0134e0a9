# prometheus --config.file=prometheus.yml --enable-feature=exemplar-storage
global: {scrape_interval: 15s}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: bulkhead # the alerts and the dashboard depend on this name
    scheme: http       # use https if the nodes have a certificate
    static_configs:
      - targets: ["127.0.0.1:8081"] # the admin port of every node
