package wire

// AuditVerifySummary is the last line of the response that verifies the audit trail. A response
// without it was truncated and proves nothing.
type AuditVerifySummary struct {
	End  bool `json:"end"` // always true; the other lines lack this field
	OK   bool `json:"ok"`  // all logs are intact
	Logs int  `json:"logs"`
}

// AuditKey is the key that verifies checkpoints and exports of the audit trail.
type AuditKey struct {
	Key string `json:"key" doc:"verifier key of signed notes: NAME+HASH+BASE64"`
}
