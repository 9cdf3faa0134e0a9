// Package monitoring holds the Prometheus alerting rules and the Grafana dashboard. Its tests generate the dashboard,
// and check that every alert has an entry in the runbook.
package monitoring
