# Prometheus alerting rules. docs/operate/alert-runbook.md describes how to respond to each alert.
groups:
  - name: bulkhead
    rules:
      - alert: BulkheadNodeDown
        expr: up{job="bulkhead"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Prometheus cannot scrape the node."}
      - alert: BulkheadRequestsFail
        expr: sum by (tenant) (rate(bulkhead_gateway_errors_total[5m])) / sum by (tenant) (rate(bulkhead_gateway_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "More than 5 % of a tenant's requests fail."}
      - alert: BulkheadNoFailureTolerance
        expr: bulkhead_cluster_failure_tolerance < 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster stops if one more node fails."}
      - alert: BulkheadLeaderFlaps
        expr: increase(bulkhead_cluster_leader_changes_total[10m]) > 3
        labels: {severity: warning}
        annotations: {summary: "The leader changes often."}
      - alert: BulkheadDiskSlow
        expr: bulkhead_cluster_fsync_p99_seconds > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A slow disk delays every response."}
      - alert: BulkheadNoLease
        expr: bulkhead_cluster_lease_left_seconds == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The node has no lease and cannot serve requests."}
      - alert: BulkheadNodeBehind
        expr: bulkhead_cluster_raft_lag > 1000
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The node does not keep up with the Raft log."}
      - alert: BulkheadReplicasBehind
        expr: min_over_time(bulkhead_cluster_replica_lag[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Journal replicas are lagging."}
      - alert: BulkheadDiskFull
        expr: bulkhead_cluster_disk_free_ratio < 0.1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Less than a tenth of the disk is free."}
      - alert: BulkheadStateDiffers
        expr: bulkhead_cluster_state_differs > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Two nodes have different states."}
      - alert: BulkheadWorkerDown
        expr: max_over_time(bulkhead_worker_state{state="backing_off"}[2m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "A tenant's worker does not start."}
      - alert: BulkheadLimitNear
        expr: bulkhead_limit_used_ratio > 0.9
        for: 5m
        labels: {severity: info}
        annotations: {summary: "A tenant is close to a limit."}
      - alert: BulkheadProviderOverruns
        expr: increase(bulkhead_provider_target_overruns_total[1h]) > 0
        labels: {severity: info}
        annotations: {summary: "A provider charges more than was reserved."}
      - alert: BulkheadProviderCooldown
        expr: max_over_time(bulkhead_provider_target_state{state="cooldown"}[5m]) > 0
        for: 6m
        labels: {severity: warning}
        annotations: {summary: "A provider's model does not respond."}
      - alert: BulkheadUsageCardinalityLimit
        expr: bulkhead_usage_cardinality_limit_reached > 0
        labels: {severity: critical}
        annotations: {summary: "A tenant's worker reports too many distinct usage rows."}
      - alert: BulkheadInvoiceDiffers
        expr: bulkhead_invoice_off_percent > 1 or time() - bulkhead_invoice_compared_seconds > 172800
        labels: {severity: warning}
        annotations: {summary: "A provider's invoice does not match usage or was not reconciled."}
      - alert: BulkheadAuditUnwritable
        expr: bulkhead_audit_unwritable > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The node cannot write audit records."}
      - alert: BulkheadAuditDamaged
        expr: bulkhead_audit_damaged_logs > 0
        labels: {severity: critical}
        annotations: {summary: "A copy of the audit log failed verification."}
      - alert: BulkheadAlertDeliveryFailing
        expr: bulkhead_alert_delivery_failing_seconds > 3600
        labels: {severity: warning}
        annotations: {summary: "Alerts about usage are not delivered."}
      - alert: BulkheadOutcomeUnrecorded
        expr: increase(bulkhead_admin_outcomes_unrecorded_total[1h]) > 0
        labels: {severity: warning}
        annotations: {summary: "The outcome of a change is missing from the audit log."}
      - alert: BulkheadIdentityProviderDown
        expr: bulkhead_sso_keys_age_seconds > 900 or bulkhead_sso_keys_age_seconds < 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The identity provider does not respond."}
      - alert: BulkheadCertificateExpiring
        expr: bulkhead_tls_not_after_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "The certificate expires within two weeks."}
      - alert: BulkheadExportFails
        expr: rate(bulkhead_telemetry_export_failures_total[5m]) > 0
        for: 10m
        labels: {severity: info}
        annotations: {summary: "Traces or metrics cannot be exported to the collector."}
