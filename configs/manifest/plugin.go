package manifest

import "fmt"

const maxPluginBytes = 1 << 30

// Plugin is a provider adapter that runs in its own process, identified by the digest of its binary.
type Plugin struct {
	SHA256 string `json:"sha256" doc:"SHA-256 digest as 64 lowercase hex digits."`
	Size   int64  `json:"size" doc:"Size in bytes."`
}

// Summary describes the object in a few words for listings. It implements Spec.
func (p *Plugin) Summary() string { return fmt.Sprintf("sha256:%.12s", p.SHA256) }

func (p *Plugin) check(c *objectChecker) {
	if !validSHA256(p.SHA256) {
		c.addProblem("spec.sha256", "must be 64 lowercase hex digits")
	}
	if p.Size < 1 || p.Size > maxPluginBytes {
		c.addProblem("spec.size", fmt.Sprintf("must be between 1 and %d bytes", maxPluginBytes))
	}
}
