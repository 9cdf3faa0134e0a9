package lease

import (
	"slices"
	"testing"
	"time"
)

const second = time.Second

// expiryAfterLastRenewal is the time after its last renewal at which the leader considers a lease expired.
const expiryAfterLastRenewal = TTL + Margin

func TestNewLeaderAssumesEveryNodeHasFullLease(t *testing.T) {
	tab := NewTable()
	nodes := []string{"n1", "n2", "n3"}
	if tab.RecordRenewal("n1", "b", 0) || tab.Expired(time.Hour, nodes) != nil {
		t.Error("a table without leadership grants or judges")
	}
	tab.Reset(100 * second)
	if tab.RecordRenewal("n1", "b", 100*second) {
		t.Error("granted before a majority confirmed the leader")
	}
	tab.Confirm(100 * second)
	if !tab.RecordRenewal("n1", "b", 100*second+ConfirmationTTL-1) {
		t.Error("refused though confirmed")
	}
	if tab.RecordRenewal("n1", "b", 100*second+ConfirmationTTL) {
		t.Error("granted on an old confirmation")
	}
	for _, c := range []struct {
		at   time.Duration
		want []string
	}{
		{100*second + expiryAfterLastRenewal - 1, nil},
		{100*second + expiryAfterLastRenewal, []string{"n2", "n3"}},
		{100*second + expiryAfterLastRenewal + ConfirmationTTL - 2, []string{"n2", "n3"}},
		{100*second + expiryAfterLastRenewal + ConfirmationTTL, nodes},
	} {
		if got := tab.Expired(c.at, nodes); !slices.Equal(got, c.want) {
			t.Errorf("gone at %v: %v, want %v", c.at, got, c.want)
		}
	}
	tab.Reset(105 * second)
	if got := tab.Expired(105*second+expiryAfterLastRenewal-1, nodes); got != nil {
		t.Errorf("gone within the second term: %v", got)
	}
	tab.Stop()
	if tab.Expired(time.Hour, nodes) != nil {
		t.Error("judges after the leadership")
	}
	if _, ok := tab.ExpiresAt("n1"); ok {
		t.Error("knows when a node is gone after the leadership")
	}
}

func TestLeadershipConfirmationRequestedBeforeNewTermIsIgnored(t *testing.T) {
	tab := NewTable()
	tab.Reset(100 * second)
	tab.Confirm(100*second - ConfirmationTTL/2) // requested before Reset, confirmed after it
	if tab.RecordRenewal("n1", "b", 100*second) {
		t.Error("granted")
	}
}

func TestLeaseReleaseIsImmediateAndDoesNotAffectRestartedProcess(t *testing.T) {
	tab := NewTable()
	tab.Reset(0)
	renewed := func(boot string, at time.Duration) {
		t.Helper()
		tab.Confirm(at)
		if !tab.RecordRenewal("n1", boot, at) {
			t.Fatalf("refused at %v", at)
		}
	}
	renewed("first", 10*second)
	tab.Release("n1", "first")
	if got := tab.Expired(10*second, []string{"n1"}); len(got) != 1 {
		t.Error("not gone after its release")
	}
	if _, ok := tab.SinceRenewal("n1", 10*second); ok {
		t.Error("heard of after its release")
	}
	if tab.RecordRenewal("n1", "first", 10*second) {
		t.Error("a request that was on its way at the release got a lease")
	}
	renewed("second", 11*second)
	tab.Release("n1", "first") // a delayed message
	if got := tab.Expired(12*second, []string{"n1"}); got != nil {
		t.Error("a late release of the process before took the lease of the present one")
	}
	if ago, ok := tab.SinceRenewal("n1", 12*second); !ok || ago != second {
		t.Errorf("heard %v ago, %v", ago, ok)
	}
	tab.Release("n2", "never renewed")
	if at, _ := tab.ExpiresAt("n2"); at != TTL+Margin {
		t.Errorf("a node that never renewed is gone at %v", at)
	}
}

func TestReorderedRenewalsDoNotShortenLease(t *testing.T) {
	tab := NewTable()
	tab.Reset(0)
	tab.Confirm(10 * second)
	tab.RecordRenewal("n1", "b", 10*second+100*time.Millisecond)
	tab.RecordRenewal("n1", "b", 10*second)
	if at, _ := tab.ExpiresAt("n1"); at != 10*second+expiryAfterLastRenewal+100*time.Millisecond {
		t.Errorf("gone at %v", at)
	}
}
