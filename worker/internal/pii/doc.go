// Package pii finds personal data and secrets in the text of requests and answers, and
// masks them.
//
// A Guard holds the masking of all policies that apply to an environment. For each request
// it makes a Masks, which replaces values by masks such as [CARD_1] and puts them back into
// the answer. The values are in the memory of that request only.
//
// The package guarantees:
//
//   - text is looked at decoded: escapes of JSON, JSON inside a string, digits of any
//     script, and a value that the events of a stream cut in pieces;
//   - a body without a hit keeps its bytes, and one with hits changes in these strings only;
//   - time is linear in the text, own patterns included.
//
// Finding is not proof: a number with a check digit may be no card, and a name is not found.
// `make bench` prints precision and recall of each detector.
package pii
