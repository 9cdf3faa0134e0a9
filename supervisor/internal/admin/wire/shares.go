package wire

// SaveShares requests an encrypted backup of the tenants' key shares, the secrets that are needed to decrypt
// their data.
type SaveShares struct {
	Recipient string `json:"recipient" doc:"The age public key to which the file is encrypted." minLength:"1" maxLength:"4096"`
}

// RestoreShares requests that a batch of the tenants' key shares be restored from a backup made with SaveShares.
type RestoreShares struct {
	Sealed []byte `json:"sealed" doc:"The batch, sealed to the cluster's sealing key."`
}

// SharesRestored contains the result for each key share (a tenant's decryption secret) in a batch that was restored
// from a backup.
type SharesRestored struct {
	Shares []RestoredShare `json:"shares"`
}

// RestoredShare is the result of restoring one key share (a tenant's decryption secret) from a backup.
type RestoredShare struct {
	Tenant string `json:"tenant"`
	ID     string `json:"id" doc:"SHA-256 of the share."`
	Error  string `json:"error,omitempty" doc:"Explains why the share was not restored. Empty if a majority of the members has stored it."`
}
