package wire

// AuditVerifySummary is the last line of the response to an audit log verification. A response
// without it was truncated and proves nothing.
type AuditVerifySummary struct {
	End  bool `json:"end"` // always true; distinguishes the summary from the other lines
	OK   bool `json:"ok"`  // true if all verified logs are intact
	Logs int  `json:"logs"`
}

// AuditKey is the public key that verifies checkpoints and exports of audit logs.
type AuditKey struct {
	Key string `json:"key" doc:"Verifier key for signed notes: NAME+HASH+BASE64."`
}
