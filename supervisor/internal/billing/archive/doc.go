// Package archive closes days and months: it moves a tenant's usage out of the replicated state into
// files that every node has, together with the signed statements of the months.
//
// There is one file for a month, a Parquet table. The leader replaces it a day after the end of each
// day in the tenant's time zone, and the last time, with the statement, three days after the month's
// end. What is booked later for a day of a closed month is in the statement of the next one, under
// its own month.
//
// A file is encrypted. Its key depends on a salt in the state, which ends with the tenant, so no
// copy of a file can be read after an erasure.
package archive
