// Package control defines the protocol between a supervisor and the worker process of a tenant: the
// file descriptors that the worker inherits, the messages on its control socket, the tenant
// configuration that it enforces, and the metadata of a forwarded request.
//
// A worker has no network and no file system outside its data directory, so these descriptors are
// its only connections:
//
//	0,1  /dev/null
//	2    log pipe: JSON lines, read by the supervisor
//	3    control socket (stream socketpair): frames of this package, see Conn
//	4    request listener (Unix socket created by the supervisor): HTTP/1.1
//	5    query listener (Unix socket): request log and limits; unreachable from the data plane
//	6    broker socket (seqpacket socketpair): requests for connected sockets, see Broker
//	7    replication socket (stream socketpair): journal writes for the replicas on other
//	     nodes; unused unless Serve.Replicated is set
//	8    lease page (one read-only page of shared memory): 8 bytes in native byte order, the
//	     CLOCK_BOOTTIME in nanoseconds until which this node may serve
//
// Both ends of the control socket are state machines. A message that is not allowed in the current
// state terminates the worker. Messages marked with * may be sent any number of times.
//
//	supervisor -> worker   Start, Serve, TenantConfig*, RootCAs*, Ack*, SliceUsage*, Drain
//	worker -> supervisor   Hello, Ready, TenantConfigApplied*, Receipts*, Status*, Report*,
//	                       SliceUsageResult*, ArchiveDue*, then Drained or Fatal
//
//	Start  -> enter the sandbox                                           -> Hello
//	Serve  -> open the journal, begin the epoch, resolve open intents     -> Ready
//	Drain  -> finish running requests, close the stores                   -> Drained, exit 0
//	EOF    -> finish running requests within 10 seconds                   -> exit 0
//
// A worker may be compromised, so the supervisor treats its messages as untrusted input: sizes are
// limited, receipts are verified, and descriptors are only ever passed to the worker.
package control
