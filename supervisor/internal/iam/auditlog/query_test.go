package auditlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
)

func TestAuditLogSearchReturnsOnlyRecordsMatchingTheQuery(t *testing.T) {
	c := newFakeCluster(t)
	start := c.now
	for i := range 60 { // Record i+1 is committed i milliseconds after start.
		event := newEvent([]string{"apply", "create-key", "logs"}[i%3])
		event.Actor.Name = fmt.Sprintf("user%d@bank.example", i%2)
		event.Request = fmt.Sprintf("req_%d", i)
		event.Object = fmt.Sprintf("Tenant t%d, Route r%d", i%5, i%4)
		if i%10 == 0 {
			event.Result = audit.Denied
		}
		c.appendEvents(acmeLog, event)
	}
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }

	tests := []struct {
		name  string
		query Query
		want  int
	}{
		{"no filter", Query{}, 60},
		{"limit", Query{Limit: 7}, 7},
		{"after", Query{After: 53}, 7},
		{"before", Query{Before: 8}, 7},
		{"action", Query{Action: "logs"}, 20},
		{"actor's name", Query{Actor: "user1@bank.example"}, 30},
		{"actor's subject", Query{Actor: "ada"}, 60},
		{"actor's address", Query{Actor: "192.0.2.7"}, 60},
		{"unknown actor", Query{Actor: "eve"}, 0},
		{"result", Query{Result: audit.Denied}, 6},
		{"request", Query{Request: "req_7"}, 1},
		{"one of the objects", Query{Object: "Tenant t3"}, 12},
		{"all of the objects", Query{Object: "Tenant t3, Route r0"}, 3},
		{"same value in two filters", Query{Action: "Tenant t3", Object: "Tenant t3"}, 0},
		{"changes", Query{Changes: true}, 0},
		{"from", Query{From: at(50)}, 10},
		{"to", Query{To: at(50)}, 50},
		{"from and to", Query{From: at(10), To: at(20)}, 10},
		{"missing log", Query{Log: "tenant/ghost"}, 0},
	}
	node := newNode(c, nil)
	for _, tt := range tests {
		tt.query.Log = cmp.Or(tt.query.Log, acmeLog)
		records := node.search(tt.query)
		if len(records) != tt.want {
			t.Errorf("%s: got %d records, want %d", tt.name, len(records), tt.want)
		}
		if !slices.IsSortedFunc(records, func(a, b audit.Record) int { return cmp.Compare(b.Seq, a.Seq) }) {
			t.Errorf("%s: the newest record is not first", tt.name)
		}
	}
}

func TestAuditLogSearchFailsOnCallbackErrorCancellationOrInvalidLogName(t *testing.T) {
	c := newFakeCluster(t)
	c.appendIdenticalEvents(acmeLog, 1)
	node := newNode(c, nil)
	discard := func([]byte) error { return nil }

	errStop := errors.New("stop")
	if err := node.Search(t.Context(), Query{Log: acmeLog}, func([]byte) error { return errStop }); !errors.Is(err, errStop) {
		t.Errorf("error = %v, want the callback's error", err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := node.Search(canceled, Query{Log: acmeLog}, discard); !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want %v", err, context.Canceled)
	}
	if err := node.Search(t.Context(), Query{Log: "../x"}, discard); err == nil {
		t.Error("an invalid log name was accepted")
	}
}

func TestAuditRecordTimestampsNeverDecrease(t *testing.T) {
	c := newFakeCluster(t)
	c.appendIdenticalEvents(acmeLog, 1)
	c.now = c.now.Add(-time.Hour)
	c.appendIdenticalEvents(acmeLog, 1)

	if records := newNode(c, nil).search(Query{Log: acmeLog}); len(records) != 2 || records[0].At < records[1].At {
		t.Errorf("records, newest first = %+v", records)
	}
}

func TestConversionBetweenTenantAndAuditLogNameRejectsInvalidNames(t *testing.T) {
	log, ok := LogName("acme")
	if !ok || log != acmeLog {
		t.Errorf("LogName(acme) = %q, %t", log, ok)
	}
	if tenant, ok := TenantOf(acmeLog); !ok || tenant != "acme" {
		t.Errorf("TenantOf(%s) = %q, %t", acmeLog, tenant, ok)
	}

	for _, tenant := range []string{"", "../x", "a/b", "Acme", strings.Repeat("a", 64)} {
		log, ok := LogName(tenant)
		if ok {
			t.Errorf("LogName accepted %q", tenant)
		}
		if _, ok := TenantOf(log); ok {
			t.Errorf("TenantOf accepted %q", log)
		}
	}
}
