package cli

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxReasonBytes limits the length of --reason.
const maxReasonBytes = 512

// checkReason rejects a reason that the audit log would not accept.
func checkReason(s string) error {
	if len(s) > maxReasonBytes || !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl) {
		return usageErrorf("--reason: expected one line of at most %d bytes", maxReasonBytes)
	}
	return nil
}
