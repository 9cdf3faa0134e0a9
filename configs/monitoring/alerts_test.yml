# promtool test rules alerts_test.yml
# Each alert must fire for a failing series, but not early and not for a series just within its
# threshold.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{instance="wrong",job="bulkhead"}', values: '0+0x20'}
      - {series: 'up{instance="right",job="bulkhead"}', values: '1+0x20'}
    alert_rule_test:
      - {alertname: BulkheadNodeDown, eval_time: 1m}
      - alertname: BulkheadNodeDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong, job: bulkhead}
            exp_annotations: {summary: "Prometheus cannot scrape node wrong."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_gateway_errors_total{tenant="acme"}', values: '0+6x20'}
      - {series: 'bulkhead_gateway_errors_total{tenant="globex"}', values: '0+4x20'}
      - {series: 'bulkhead_gateway_requests_total{tenant="acme"}', values: '0+100x20'}
      - {series: 'bulkhead_gateway_requests_total{tenant="globex"}', values: '0+100x20'}
    alert_rule_test:
      - {alertname: BulkheadRequestsFail, eval_time: 4m}
      - alertname: BulkheadRequestsFail
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, tenant: acme}
            exp_annotations: {summary: "More than 5% of the requests of tenant acme are failing."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_failure_tolerance{instance="wrong"}', values: '0+0x20'}
      - {series: 'bulkhead_cluster_failure_tolerance{instance="right"}', values: '1+0x20'}
    alert_rule_test:
      - {alertname: BulkheadNoFailureTolerance, eval_time: 4m}
      - alertname: BulkheadNoFailureTolerance
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "The cluster loses its quorum if one more node fails."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_leader_changes_total{instance="wrong"}', values: '0+1x20'}
      - {series: 'bulkhead_cluster_leader_changes_total{instance="right"}', values: '5+0x20'}
    alert_rule_test:
      - alertname: BulkheadLeaderFlaps
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "Node wrong has seen more than 3 leader changes in 10 minutes."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_fsync_p99_seconds{instance="wrong"}', values: '0.11+0x20'}
      - {series: 'bulkhead_cluster_fsync_p99_seconds{instance="right"}', values: '0.09+0x20'}
    alert_rule_test:
      - {alertname: BulkheadDiskSlow, eval_time: 9m}
      - alertname: BulkheadDiskSlow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "The p99 fsync latency of node wrong is above 100 ms, which delays every response."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_lease_left_seconds{instance="wrong"}', values: '0+0x20'}
      - {series: 'bulkhead_cluster_lease_left_seconds{instance="right"}', values: '1+0x20'}
    alert_rule_test:
      - {alertname: BulkheadNoLease, eval_time: 0m}
      - alertname: BulkheadNoLease
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong}
            exp_annotations: {summary: "Node wrong has no lease and cannot serve requests."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_raft_lag{instance="wrong"}', values: '1001+0x20'}
      - {series: 'bulkhead_cluster_raft_lag{instance="right"}', values: '1000+0x20'}
    alert_rule_test:
      - {alertname: BulkheadNodeBehind, eval_time: 4m}
      - alertname: BulkheadNodeBehind
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "Node wrong is more than 1,000 Raft entries behind."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_replica_lag{instance="wrong"}', values: '1+0x20'}
      - {series: 'bulkhead_cluster_replica_lag{instance="right"}', values: '0+0x20'}
    alert_rule_test:
      - {alertname: BulkheadReplicasBehind, eval_time: 4m}
      - alertname: BulkheadReplicasBehind
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "Journal replicas of the tenants on node wrong are lagging."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_disk_free_ratio{instance="wrong"}', values: '0.09+0x20'}
      - {series: 'bulkhead_cluster_disk_free_ratio{instance="right"}', values: '0.1+0x20'}
    alert_rule_test:
      - {alertname: BulkheadDiskFull, eval_time: 4m}
      - alertname: BulkheadDiskFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong}
            exp_annotations: {summary: "Less than 10% of the disk of node wrong is free."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_cluster_state_differs{instance="wrong"}', values: '1+0x20'}
      - {series: 'bulkhead_cluster_state_differs{instance="right"}', values: '0+0x20'}
    alert_rule_test:
      - {alertname: BulkheadStateDiffers, eval_time: 0m}
      - alertname: BulkheadStateDiffers
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong}
            exp_annotations: {summary: "The replicated state of a node differs from the leader's."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_worker_state{instance="wrong",tenant="acme",state="backing_off"}', values: '1+0x20'}
      - {series: 'bulkhead_worker_state{instance="right",tenant="acme",state="serving"}', values: '1+0x20'}
    alert_rule_test:
      - {alertname: BulkheadWorkerDown, eval_time: 4m}
      - alertname: BulkheadWorkerDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong, tenant: acme, state: backing_off}
            exp_annotations: {summary: "The worker of tenant acme keeps failing to start."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_limit_used_ratio{instance="wrong",tenant="acme"}', values: '0.91+0x20'}
      - {series: 'bulkhead_limit_used_ratio{instance="right",tenant="acme"}', values: '0.9+0x20'}
    alert_rule_test:
      - {alertname: BulkheadLimitNear, eval_time: 4m}
      - alertname: BulkheadLimitNear
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: info, instance: wrong, tenant: acme}
            exp_annotations: {summary: "Tenant acme has used more than 90% of a rate limit or budget."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_provider_target_overruns_total{instance="wrong",tenant="acme",provider="main",model="big"}', values: '0+1x20'}
      - {series: 'bulkhead_provider_target_overruns_total{instance="right",tenant="acme",provider="main",model="big"}', values: '3+0x20'}
    alert_rule_test:
      - alertname: BulkheadProviderOverruns
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: info, instance: wrong, tenant: acme, provider: main, model: big}
            exp_annotations: {summary: "A provider charged tenant acme more than was reserved."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_provider_target_state{instance="wrong",tenant="acme",provider="main",model="big",state="cooldown"}', values: '1+0x20'}
      - {series: 'bulkhead_provider_target_state{instance="right",tenant="acme",provider="main",model="big",state="serving"}', values: '1+0x20'}
    alert_rule_test:
      - {alertname: BulkheadProviderCooldown, eval_time: 5m}
      - alertname: BulkheadProviderCooldown
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong, tenant: acme, provider: main, model: big, state: cooldown}
            exp_annotations: {summary: "A provider's model has been in cooldown for tenant acme for more than 5 minutes."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_usage_cardinality_limit_reached{instance="wrong",tenant="acme"}', values: '1+0x20'}
      - {series: 'bulkhead_usage_cardinality_limit_reached{instance="right",tenant="acme"}', values: '0+0x20'}
    alert_rule_test:
      - alertname: BulkheadUsageCardinalityLimit
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong, tenant: acme}
            exp_annotations: {summary: "Tenant acme has reached the daily limit of usage rows; its worker may be compromised."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_invoice_off_percent{instance="wrong",provider="main"}', values: '2+0x20'}
      - {series: 'bulkhead_invoice_off_percent{instance="right",provider="main"}', values: '1+0x20'}
      - {series: 'bulkhead_invoice_compared_seconds{instance="stale",provider="main"}', values: '-172800+0x20'}
      - {series: 'bulkhead_invoice_compared_seconds{instance="right",provider="main"}', values: '0+0x20'}
    alert_rule_test:
      - alertname: BulkheadInvoiceDiffers
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong, provider: main}
            exp_annotations: {summary: "The invoice of provider main differs from the ledger or has not been reconciled for 2 days."}
          - exp_labels: {severity: warning, instance: stale, provider: main}
            exp_annotations: {summary: "The invoice of provider main differs from the ledger or has not been reconciled for 2 days."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_audit_unwritable{instance="wrong"}', values: '1+0x20'}
      - {series: 'bulkhead_audit_unwritable{instance="right"}', values: '0+0x20'}
    alert_rule_test:
      - {alertname: BulkheadAuditUnwritable, eval_time: 0m}
      - alertname: BulkheadAuditUnwritable
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong}
            exp_annotations: {summary: "Node wrong cannot write the audit log and refuses audited operations."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_audit_damaged_logs{instance="wrong"}', values: '1+0x20'}
      - {series: 'bulkhead_audit_damaged_logs{instance="right"}', values: '0+0x20'}
    alert_rule_test:
      - alertname: BulkheadAuditDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: wrong}
            exp_annotations: {summary: "The copy of the audit log on node wrong failed verification."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_alert_delivery_failing_seconds{instance="wrong",alert_rule="finance"}', values: '3601+0x20'}
      - {series: 'bulkhead_alert_delivery_failing_seconds{instance="right",alert_rule="finance"}', values: '3600+0x20'}
    alert_rule_test:
      - alertname: BulkheadAlertDeliveryFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong, alert_rule: finance}
            exp_annotations: {summary: "AlertRule finance has failed to deliver alerts for an hour."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_admin_outcomes_unrecorded_total{instance="wrong"}', values: '0+1x20'}
      - {series: 'bulkhead_admin_outcomes_unrecorded_total{instance="right"}', values: '3+0x20'}
    alert_rule_test:
      - alertname: BulkheadOutcomeUnrecorded
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "Node wrong made a change whose outcome is missing from the audit log."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_sso_keys_age_seconds{instance="wrong"}', values: '901+0x20'}
      - {series: 'bulkhead_sso_keys_age_seconds{instance="right"}', values: '900+0x20'}
      - {series: 'bulkhead_sso_keys_age_seconds{instance="never"}', values: '-1+0x20'}
    alert_rule_test:
      - {alertname: BulkheadIdentityProviderDown, eval_time: 4m}
      - alertname: BulkheadIdentityProviderDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "Node wrong cannot fetch the identity provider's signing keys."}
          - exp_labels: {severity: warning, instance: never}
            exp_annotations: {summary: "Node never cannot fetch the identity provider's signing keys."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_tls_not_after_seconds{instance="wrong"}', values: '1200000+0x20'}
      - {series: 'bulkhead_tls_not_after_seconds{instance="right"}', values: '1300000+0x20'}
    alert_rule_test:
      - alertname: BulkheadCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: wrong}
            exp_annotations: {summary: "The TLS certificate of node wrong expires within 14 days."}
  - interval: 1m
    input_series:
      - {series: 'bulkhead_telemetry_export_failures_total{instance="wrong",signal="traces"}', values: '0+1x20'}
      - {series: 'bulkhead_telemetry_export_failures_total{instance="right",signal="traces"}', values: '3+0x20'}
    alert_rule_test:
      - {alertname: BulkheadExportFails, eval_time: 9m}
      - alertname: BulkheadExportFails
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: info, instance: wrong, signal: traces}
            exp_annotations: {summary: "Node wrong cannot export traces or metrics to the OpenTelemetry collector."}
