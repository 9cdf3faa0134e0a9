package segment

// TruncatedExt is the extension of a file that holds a truncated suffix: records that were removed
// from a replica because the journal continued differently after a failover. The file stays next to
// the segments until the tenant's worker has accounted for its records. It contains the used part of
// each affected segment, starting with the segment in which the journals diverged:
//
//	| header sector | groups | header sector | groups | ...
const TruncatedExt = ".truncated"
