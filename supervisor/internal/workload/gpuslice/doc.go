// Package gpuslice brings the claims of a node's tenants to slices: it finds places for
// them, makes and destroys their MIG instances, lends them to model servers, and measures
// the time for which each is held.
//
//	 replicated state                         cards
//	claims |    ^ BindSlice          inventory |    ^ create or remove one
//	       v    |                              v    | instance of each card
//	    +----------+    holdings: wanted    +------------+
//	    |   bind   | ---------------------> | watchCards |
//	    +----------+ <--------------------- +------------+
//	                   ready, lost, gone
//	                           |
//	                           v
//	       Acquire, Lost, Release: model servers --> held time --> Charge
//
// Both loops start from what is there, take steps that may be taken twice, and look again
// after each. So the node may be killed at any moment.
//
// Guaranteed:
//
//   - A place has at most one claim, and a slice at most one server. A place is given to
//     the next claim when the last one's server has ended and its instance is destroyed.
//   - Before an instance is created, the node's disk says so. Other instances are never
//     touched; they count as taken.
//   - After a reboot each claim gets the same place again, or a reason.
//   - Held time is charged once, under an id that survives a crash, and never beyond the
//     last moment at which the slice was seen to be good.
//
// Not guaranteed: if the node is killed while it creates an instance, and somebody else
// then creates one at the same place, the node takes it for its own.
package gpuslice
