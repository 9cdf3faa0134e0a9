package manifest

import (
	"fmt"
	"strings"
)

const maxPluginBytes = 1 << 30

// Plugin is an adapter registered by the digest of its binary.
type Plugin struct {
	SHA256 string `json:"sha256" doc:"64 lower case hex digits."`
	Size   int64  `json:"size" doc:"Bytes."`
}

// Summary implements Spec.
func (p *Plugin) Summary() string { return fmt.Sprintf("sha256:%.12s", p.SHA256) }

func (p *Plugin) check(c *object) {
	if len(p.SHA256) != 64 || strings.Trim(p.SHA256, "0123456789abcdef") != "" {
		c.add("spec.sha256", "want 64 lower case hex digits")
	}
	if p.Size < 1 || p.Size > maxPluginBytes {
		c.add("spec.size", fmt.Sprintf("want 1 to %d bytes", maxPluginBytes))
	}
}
