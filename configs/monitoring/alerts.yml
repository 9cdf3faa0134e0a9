# Prometheus alerting rules. docs/operate/alert-runbook.md describes how to respond to each alert.
groups:
  - name: bulkhead
    rules:
      - alert: BulkheadNodeDown
        expr: up{job="bulkhead"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Prometheus cannot scrape node {{ $labels.instance }}."}
      - alert: BulkheadRequestsFail
        expr: sum by (tenant) (rate(bulkhead_gateway_errors_total[5m])) / sum by (tenant) (rate(bulkhead_gateway_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "More than 5% of the requests of tenant {{ $labels.tenant }} are failing."}
      - alert: BulkheadNoFailureTolerance
        expr: bulkhead_cluster_failure_tolerance < 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster loses its quorum if one more node fails."}
      - alert: BulkheadLeaderFlaps
        expr: increase(bulkhead_cluster_leader_changes_total[10m]) > 3
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} has seen more than 3 leader changes in 10 minutes."}
      - alert: BulkheadDiskSlow
        expr: bulkhead_cluster_fsync_p99_seconds > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The p99 fsync latency of node {{ $labels.instance }} is above 100 ms, which delays every response."}
      - alert: BulkheadNoLease
        expr: bulkhead_cluster_lease_left_seconds == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Node {{ $labels.instance }} has no lease and cannot serve requests."}
      - alert: BulkheadNodeBehind
        expr: bulkhead_cluster_raft_lag > 1000
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} is more than 1,000 Raft entries behind."}
      - alert: BulkheadReplicasBehind
        expr: min_over_time(bulkhead_cluster_replica_lag[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Journal replicas of the tenants on node {{ $labels.instance }} are lagging."}
      - alert: BulkheadDiskFull
        expr: bulkhead_cluster_disk_free_ratio < 0.1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Less than 10% of the disk of node {{ $labels.instance }} is free."}
      - alert: BulkheadStateDiffers
        expr: bulkhead_cluster_state_differs > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The replicated state of a node differs from the leader's."}
      - alert: BulkheadWorkerDown
        expr: max_over_time(bulkhead_worker_state{state="backing_off"}[2m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "The worker of tenant {{ $labels.tenant }} keeps failing to start."}
      - alert: BulkheadLimitNear
        expr: bulkhead_limit_used_ratio > 0.9
        for: 5m
        labels: {severity: info}
        annotations: {summary: "Tenant {{ $labels.tenant }} has used more than 90% of a rate limit or budget."}
      - alert: BulkheadProviderOverruns
        expr: increase(bulkhead_provider_target_overruns_total[1h]) > 0
        labels: {severity: info}
        annotations: {summary: "A provider charged tenant {{ $labels.tenant }} more than was reserved."}
      - alert: BulkheadProviderCooldown
        expr: max_over_time(bulkhead_provider_target_state{state="cooldown"}[5m]) > 0
        for: 6m
        labels: {severity: warning}
        annotations: {summary: "A provider's model has been in cooldown for tenant {{ $labels.tenant }} for more than 5 minutes."}
      - alert: BulkheadUsageCardinalityLimit
        expr: bulkhead_usage_cardinality_limit_reached > 0
        labels: {severity: critical}
        annotations: {summary: "Tenant {{ $labels.tenant }} has reached the daily limit of usage rows; its worker may be compromised."}
      - alert: BulkheadInvoiceDiffers
        expr: bulkhead_invoice_off_percent > 1 or time() - bulkhead_invoice_compared_seconds > 172800
        labels: {severity: warning}
        annotations: {summary: "The invoice of provider {{ $labels.provider }} differs from the ledger or has not been reconciled for 2 days."}
      - alert: BulkheadAuditUnwritable
        expr: bulkhead_audit_unwritable > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Node {{ $labels.instance }} cannot write the audit log and refuses audited operations."}
      - alert: BulkheadAuditDamaged
        expr: bulkhead_audit_damaged_logs > 0
        labels: {severity: critical}
        annotations: {summary: "The copy of the audit log on node {{ $labels.instance }} failed verification."}
      - alert: BulkheadAlertDeliveryFailing
        expr: bulkhead_alert_delivery_failing_seconds > 3600
        labels: {severity: warning}
        annotations: {summary: "AlertRule {{ $labels.alert_rule }} has failed to deliver alerts for an hour."}
      - alert: BulkheadOutcomeUnrecorded
        expr: increase(bulkhead_admin_outcomes_unrecorded_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} made a change whose outcome is missing from the audit log."}
      - alert: BulkheadIdentityProviderDown
        expr: bulkhead_sso_keys_age_seconds > 900 or bulkhead_sso_keys_age_seconds < 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} cannot fetch the identity provider's signing keys."}
      - alert: BulkheadCertificateExpiring
        expr: bulkhead_tls_not_after_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "The TLS certificate of node {{ $labels.instance }} expires within 14 days."}
      - alert: BulkheadExportFails
        expr: rate(bulkhead_telemetry_export_failures_total[5m]) > 0
        for: 10m
        labels: {severity: info}
        annotations: {summary: "Node {{ $labels.instance }} cannot export traces or metrics to the OpenTelemetry collector."}
