// Package weights gives each tenant its own copy of the files from which models are loaded.
//
// Processes that read the same file share its pages in the page cache, and preadv2 with RWF_NOWAIT
// reveals which pages are cached. A tenant could use that to see which models others load, and two
// tenants could use it as a covert channel. Each tenant therefore gets a clone with its own inode
// and pages. On file systems with reflinks (XFS, btrfs), clones share their disk blocks and are
// created instantly. Elsewhere, each clone takes the full space.
//
// The package does not parse models. Their parsers have had memory safety bugs, so they run only
// inside the tenant's sandbox. [Check] looks only at file names and first bytes.
//
//	DIR/weights/TENANT/SHA256             files of a tenant's weights, replicated to every node
//	DIR/weights/_platform/SHA256          files of the weights that all tenants can use
//	DIR/clones/TENANT/DIGEST.UID/NAME     a tenant's clone of one Weights object's files
package weights
