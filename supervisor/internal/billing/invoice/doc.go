// Package invoice reconciles a provider's invoice with the ledger, by model and day, and classifies
// each difference by its likely cause. It compares tokens first and cost second, because a match in
// either proves nothing about the other.
//
// Read accepts the files that providers export and the responses of their billing APIs, and
// recognizes the format by its columns (see fileFormats). Compare produces the findings.
package invoice
