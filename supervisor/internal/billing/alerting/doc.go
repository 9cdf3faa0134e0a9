// Package alerting notifies users about nearly exhausted budgets and unusual usage, and sends each
// tenant's owner a daily digest.
//
// Once a minute, the Raft leader evaluates the built-in rules for every tenant whose usage has changed.
// AlertRule objects choose which of the resulting alerts are sent where, and whether they throttle or
// suspend the tenant.
//
// An alert is stored in the replicated state before it is sent. Its ID is a hash of the tenant, rule,
// subject and period, so a rule fires once a day per subject (once a month for a monthly budget), even
// if the leader changes. Delivery is at least once: an alert is resent with the same ID until its
// destination accepts it.
//
// The statistics use floating-point numbers. They are never used for billing.
package alerting
