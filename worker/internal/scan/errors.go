package scan

import (
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
)

// Error messages contain offsets and field names, but never values from the body.

func errJSON(at int, why string) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeInvalidJSON,
		"The request body is not valid JSON: "+why+" (byte "+strconv.Itoa(at)+").")
}

func errUTF8(at int) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeInvalidUTF8,
		"The request body is not valid UTF-8 (byte "+strconv.Itoa(at)+").")
}

func errSurrogate(at int) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeInvalidUTF8,
		"The request body contains an unpaired surrogate (byte "+strconv.Itoa(at)+").")
}

func errTrailingData(at int) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeTrailingData,
		"The request body has data after its JSON object (byte "+strconv.Itoa(at)+").")
}

func errTooDeep(at int) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeTooDeep,
		"The request body is nested more than "+strconv.Itoa(MaxDepth)+" levels deep (byte "+strconv.Itoa(at)+").")
}

func errTooManyKeys() *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeTooManyKeys,
		"The request body has more than "+strconv.Itoa(MaxKeys)+" keys.")
}

// errDuplicateKey names the key only at the top level, because deeper keys may be the client's content.
func errDuplicateKey(at int, key []byte, depth int) *bulkhead.Error {
	e := bulkhead.NewError(bulkhead.CodeDuplicateKey,
		"An object in the request body has a duplicate key (byte "+strconv.Itoa(at)+").")
	if depth == 1 {
		e.Param = printableKey(key)
	}
	return e
}

func errAmbiguousKey(key []byte) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeAmbiguousKey,
		"A key in the request body is an alternative spelling of a known parameter.").WithParam(printableKey(key))
}

func errUpstreamOverride(key []byte) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeUnknownParameter,
		"Upstream addresses and credentials cannot be chosen by a request.").WithParam(printableKey(key))
}

func errInvalidValue(param, must string) *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeInvalidValue, param+" "+must+".").WithParam(param)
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
