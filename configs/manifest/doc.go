// Package manifest defines the desired state that operators apply: tenants, projects, providers,
// routes, policies and the other kinds. An [Object] consists of a kind, metadata and a spec.
// Package documents converts objects from and to YAML.
//
// One table in kinds.go lists the kinds. The admin API, the CLI, the Terraform provider and the
// manifest reference are derived from that table and from the struct tags of the specs, so adding
// a kind or a field needs no change there.
//
// [Object.Check] validates a single object, and [Check] also validates the references within a
// complete set. Both are pure functions, so the CLI and the admin API reach the same verdict.
// [Warnings] finds valid settings that are probably mistakes, and [Diff] computes the plan that
// is shown before a set is applied.
package manifest
