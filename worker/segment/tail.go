package segment

// TruncatedExt ends the names of tails. A tail is a file with what was cut off a copy of
// a journal because another history went on. It lies beside the segments until the
// tenant's worker has booked what is in it, and holds the used part of each segment,
// from the one with the cut on:
//
//	| header sector | groups | header sector | groups | ...
const TruncatedExt = ".truncated"
