//go:build linux && !amd64 && !arm64

package sandbox

import (
	"runtime"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func filterCalls(Profile) control.Layer {
	return off("seccomp", "no table of calls for "+runtime.GOARCH)
}
