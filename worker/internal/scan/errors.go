package scan

import (
	"fmt"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
)

// Error messages contain offsets and field names, but no values from the body.

func errJSON(at int, why string) *bulkhead.Error {
	return bulkhead.CodeInvalidJSON.Errorf("The request body is not valid JSON: %s (byte %d).", why, at)
}

func errUTF8(at int) *bulkhead.Error {
	return bulkhead.CodeInvalidUTF8.Errorf("The request body is not valid UTF-8 (byte %d).", at)
}

func errSurrogate(at int) *bulkhead.Error {
	return bulkhead.CodeInvalidUTF8.Errorf("The request body contains an unpaired surrogate (byte %d).", at)
}

func errTrailingData(at int) *bulkhead.Error {
	return bulkhead.CodeTrailingData.Errorf("The request body has data after its JSON object (byte %d).", at)
}

func errTooDeep(at int) *bulkhead.Error {
	return bulkhead.CodeTooDeep.Errorf("The request body is nested more than %d levels deep (byte %d).", MaxDepth, at)
}

func errTooManyKeys() *bulkhead.Error {
	return bulkhead.CodeTooManyKeys.Errorf("The request body has more than %d keys.", MaxKeys)
}

// errDuplicateKey names the key only at the top level, because deeper keys may be the client's content.
func errDuplicateKey(at int, key []byte, depth int) *bulkhead.Error {
	if depth != 1 {
		return bulkhead.CodeDuplicateKey.Errorf("An object in the request body has a duplicate key (byte %d).", at)
	}
	name := printableKey(key)
	return bulkhead.CodeDuplicateKey.Errorf("The request body has the key %q twice (byte %d).", name, at).WithParam(name)
}

func errAmbiguousKey(key []byte) *bulkhead.Error {
	name := printableKey(key)
	return bulkhead.CodeAmbiguousKey.Errorf("Field %q is an alternative spelling of a known parameter.", name).WithParam(name)
}

func errUpstreamOverride(key []byte) *bulkhead.Error {
	name := printableKey(key)
	return bulkhead.CodeUnknownParameter.Errorf("Field %q is not allowed: a request cannot choose the upstream or its credential.", name).
		WithParam(name)
}

func errInvalidValue(param, must string) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeInvalidValue, fmt.Sprintf("Field %q %s.", param, must)).WithParam(param)
}

func errOutOfRange(param string, limit int64) *bulkhead.Error {
	return errInvalidValue(param, "must be an integer from 1 to "+strconv.FormatInt(limit, 10))
}

func errNotAllowed(param, message string) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeParameterNotAllowed, message).WithParam(param)
}

// printableKey returns key in a form that is safe in an error: at most 64 bytes of printable ASCII.
func printableKey(key []byte) string {
	out := make([]byte, 0, 64)
	for _, c := range key[:min(len(key), 64)] {
		if c < 0x20 || c >= 0x7f {
			c = '?'
		}
		out = append(out, c)
	}
	return string(out)
}
