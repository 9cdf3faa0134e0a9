// Package models runs the servers of hosted models. Each Model of a tenant on this node has one
// server, which runs on the slice of its claim and in its own sandbox. Servers start on demand and
// stop when idle, so that an unused model does not occupy a GPU.
//
//	          request, or min_ready          accepts connections         generated a token
//	asleep ---------------------------> starting --------------> loading ---------------------> ready
//	  ^                                    |                        |                             |
//	  |                                    `------------------------+--> failed <--- exited ------+
//	  |                                   restart after a backoff or a change         or hung     |
//	  `-------------- stopping <------------ idle, changed, or slice revoked ---------------------'
//
// The package guarantees the following:
//
//   - A server is ready only after it has generated one token, because a server can pass health
//     checks without serving anything. On a GPU slice it must also have its weights in GPU memory,
//     because engines silently fall back to the CPU.
//   - A server is reached by tenant and model name only. It has no address that another tenant
//     could dial.
//   - A request that arrives while no server is ready starts one and waits for at most
//     cold_start_wait. After that it fails with a reason, and nothing has been sent.
//   - A server stops when its Model is deleted or changed, its slice is revoked, its tenant moves
//     or the node shuts down. Running requests may finish first, unless the slice was revoked.
//
// The last 64 KiB of a server's output are kept in memory for the tenant's users. If an engine
// logs prompts, they appear there.
package models
