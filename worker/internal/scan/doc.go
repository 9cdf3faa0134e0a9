// Package scan validates a client's JSON body in a single strict pass and extracts the fields that
// the worker needs for limits and routing. It never modifies the body.
//
// The body is forwarded to a provider whose parser may differ from ours. If two parsers could read
// a different model, stream flag or output limit from the same bytes, a client could evade its
// limits. Body therefore accepts only input that is unambiguous:
//
//   - It is exactly one JSON object, in valid UTF-8.
//   - No object at any depth has two keys that are equal after unescaping.
//   - No top-level key is an alternative spelling (by case, Unicode folding or escapes) of a field
//     that the gateway or a provider acts on.
//   - It is at most MaxDepth levels deep and has at most MaxKeys keys.
//   - Every number is finite and at most MaxNumber bytes long.
//
// Time and memory are linear in the size of the body. A typical body costs three small allocations,
// whatever its length. Unknown fields are accepted; package guardrail decides on them.
package scan
