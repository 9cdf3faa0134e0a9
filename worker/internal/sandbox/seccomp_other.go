//go:build linux && !amd64 && !arm64

package sandbox

import (
	"runtime"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// applySeccomp reports that seccomp is off, because there are no filter rules for this architecture.
func applySeccomp(Profile) control.Layer {
	return layerOff("seccomp", "not supported on "+runtime.GOARCH)
}
