// Package invoice compares what a provider charges with what the ledger has booked, by model and
// day: first the tokens, then the money. An amount that matches proves nothing about tokens, and
// the other way round.
//
// It reads the files that providers export and the answers of their APIs. The table of kinds says
// by which columns it knows them.
package invoice
