// Package archive closes billing days and months. It moves a tenant's usage from the replicated
// state, which must stay small, into files that every node stores, and signs monthly statements.
//
// Each tenant has one Parquet file per month. The leader rewrites it one day after the end of each day
// in the tenant's time zone. Three days after the end of the month, it writes the final version, which
// includes the statement. Usage that arrives later appears on the next statement, labeled with its
// original month.
//
// Files are encrypted with a key derived from a salt in the cluster state. Erasing the tenant deletes
// the salt, which makes every copy of the file unreadable.
package archive
