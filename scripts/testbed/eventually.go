package testbed

import (
	"fmt"
	"time"
)

// Timeout bounds every wait for a condition. It is generous because tests also run on busy
// machines; only a failing test waits this long.
const Timeout = 2 * time.Minute

// The interval between two evaluations of a condition doubles from minPollInterval up to
// maxPollInterval, so short waits end early and long waits use little CPU time.
const (
	minPollInterval = time.Millisecond
	maxPollInterval = 50 * time.Millisecond
)

// TB is the part of testing.TB that Eventually needs.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Eventually polls condition until it returns true, and fails the test after Timeout.
// description completes the sentence "timed out waiting for ...". Inside a testing/synctest
// bubble, the wait uses virtual time.
func Eventually(t TB, description string, condition func() bool) {
	t.Helper()
	if err := WaitFor(Timeout, description, condition); err != nil {
		t.Fatalf("%v", err)
	}
}

// WaitFor polls condition until it returns true, and returns an error after timeout. It is the
// form of Eventually for programs and for goroutines that must not call Fatalf.
func WaitFor(timeout time.Duration, description string, condition func() bool) error {
	deadline := time.Now().Add(timeout)
	interval := minPollInterval
	for !condition() {
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %s waiting for %s", timeout, description)
		}
		time.Sleep(interval)
		interval = min(2*interval, maxPollInterval)
	}
	return nil
}
