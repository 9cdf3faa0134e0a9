package cli

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxReasonBytes limits the length of --reason.
const maxReason = 512

// checkReason rejects a reason that the audit log would not accept.
func checkReason(s string) error {
	if len(s) > maxReason || !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl) {
		return usagef("--reason: expected one line of at most %d bytes", maxReason)
	}
	return nil
}
