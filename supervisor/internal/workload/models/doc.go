// Package models runs the servers of hosted models: one for each Model of the tenants
// that this node runs, on the slice of its claim and in a sandbox of its own.
//
//	          a request, or min_ready          it takes connections         it completed a token
//	asleep ---------------------------> starting --------------> loading ---------------------> ready
//	  ^                                    |                        |                             |
//	  |                                    `------------------------+--> failed <--- it ended ----+
//	  |                                       a pause, or a change          or it hung            |
//	  `-------------- stopping <------------ unused, changed, or without its slice ---------------'
//
// Guaranteed:
//
//   - A server is ready only after it has completed one token: processes run and health
//     checks succeed while nothing is answered. With a GPU it must also hold its weights
//     there, since engines fall back to the CPU in silence.
//   - Who reaches a server is decided by its tenant and name: there is no address that
//     another tenant could dial.
//   - A request that comes while no server is ready starts one and waits for it, for at
//     most cold_start_wait. What it gets then is an error with a reason, and nothing was
//     sent.
//   - A server ends when its object goes or changes, its slice is lost, its tenant moves or
//     the node stops. But for a lost slice, running requests may finish first.
//
// Not guaranteed: an engine that logs prompts has them in its output, of which the last
// 64 KiB are kept in memory for the tenant's people.
package models
