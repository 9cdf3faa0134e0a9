// Package pii detects personal data and secrets in requests and responses, and masks them.
//
// A Masker combines the masking rules of all policies that apply to an environment. For each request
// it creates a Session, which replaces values with placeholders such as [CARD_1] and restores them in
// the response. The original values exist only in that request's memory.
//
// The built-in detectors are hand-written scanners rather than regular expressions, because they run
// over every prompt and must validate check digits and context. The package guarantees:
//
//   - Text is searched in decoded form. This covers JSON escapes, JSON nested in strings, digits of
//     any script, and values that are split across the events of a stream.
//   - A body without matches is unchanged, and otherwise only the strings with matches change.
//   - The time is linear in the length of the text, even with custom patterns.
//
// Detection is a heuristic: a number with a valid check digit need not be a card number, and names
// are not detected. `make bench` prints the precision and recall of each detector.
package pii
