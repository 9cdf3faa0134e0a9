// Package weights gives each tenant files of its own to load language models from.
//
// Processes that read one file share its pages in memory, and preadv2 with RWF_NOWAIT
// tells which pages are there. So a tenant could see which models others load, and two
// tenants could talk. Hence no file is shared: each tenant gets a clone, with an inode
// and pages of its own. Where the file system can (XFS, btrfs), clones share their
// blocks on the disk and are made at once. Elsewhere each tenant's clone takes the
// space again.
//
// Package weights does not load models: their readers have memory bugs, so they run
// inside the tenant's walls. [Check] looks only at names and at how files begin.
//
//	DIR/weights/TENANT/SHA256             files of a tenant's weights, as every node keeps them
//	DIR/weights/_platform/SHA256          files of the weights for all tenants
//	DIR/clones/TENANT/DIGEST.UID/NAME     a tenant's clone of one object's files
package weights
