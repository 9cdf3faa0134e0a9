// Package configs loads and validates the configuration file of a node. The file holds the settings
// that a node needs before it can read the cluster state, such as addresses, certificates and
// resource limits. Tenants and their permissions are desired state; see package manifest.
//
// Decoding is strict, so that a typo cannot silently disable a setting. Unknown fields, wrong types
// and values out of range are all reported together, each with its file, line and reason. Omitted
// fields keep their value from [Defaults]. Values are used literally: environment variables are
// not expanded. Relative paths of files start at the directory of the configuration file.
//
// The comments on the fields of [Server] and its sections are also the text of
// docs/reference/configuration.md, which a test generates.
package configs
