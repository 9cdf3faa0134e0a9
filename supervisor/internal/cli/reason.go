package cli

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxAuditReasonBytes limits the length of --reason.
const maxAuditReasonBytes = 512

// checkAuditReason rejects a reason that the audit log would not accept.
func checkAuditReason(s string) error {
	if len(s) > maxAuditReasonBytes || !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl) {
		return usageErrorf("--reason: expected one line of at most %d bytes", maxAuditReasonBytes)
	}
	return nil
}
