package testbed

import (
	"fmt"
	"time"
)

// Timeout bounds every wait for a condition. It is generous because tests also run on busy
// machines; only a failing test waits this long.
const Timeout = 2 * time.Minute

// The interval between two attempts doubles from minPollInterval up to maxPollInterval, so short
// waits end early and long waits use little CPU time.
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
	if !poll(timeout, minPollInterval, maxPollInterval, condition) {
		return fmt.Errorf("timed out after %s waiting for %s", timeout, description)
	}
	return nil
}

// Retry calls attempt until it returns nil. After timeout it returns the last error. It polls
// less often than WaitFor, because its attempts typically start a process.
func Retry(timeout time.Duration, attempt func() error) error {
	var err error
	succeeded := poll(timeout, 20*minPollInterval, 5*maxPollInterval, func() bool {
		err = attempt()
		return err == nil
	})
	if !succeeded {
		return fmt.Errorf("still failing after %s: %w", timeout, err)
	}
	return nil
}

// poll reports whether condition became true within timeout.
func poll(timeout, interval, maxInterval time.Duration, condition func() bool) bool {
	deadline := time.Now().Add(timeout)
	for !condition() {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(interval)
		interval = min(2*interval, maxInterval)
	}
	return true
}
