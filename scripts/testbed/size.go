package testbed

import "testing"

// Scale returns the number of iterations for a randomized test: full, or a tenth of it (at least 1)
// under `go test -short`. It may only be called while tests are running.
func Scale(full int) int {
	if testing.Short() {
		return max(full/10, 1)
	}
	return full
}
