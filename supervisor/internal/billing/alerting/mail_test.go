package alerting_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// fakeSMTPServer implements just enough of SMTP to receive mail.
type fakeSMTPServer struct {
	net.Listener
	mu            sync.Mutex
	receivedMails []string // envelope and text of each mail
	connHandlers  sync.WaitGroup
}

func newFakeSMTPServer(t *testing.T) *fakeSMTPServer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &fakeSMTPServer{Listener: l}
	p.connHandlers.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			p.connHandlers.Go(func() { p.serve(conn) })
		}
	})
	t.Cleanup(func() { l.Close(); p.connHandlers.Wait() })
	return p
}

func (p *fakeSMTPServer) serve(conn net.Conn) {
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	in, envelope := bufio.NewScanner(conn), ""
	fmt.Fprint(conn, "220 post.example\r\n")
	for in.Scan() {
		switch verb, rest, _ := strings.Cut(in.Text(), " "); strings.ToUpper(verb) {
		case "MAIL", "RCPT":
			envelope += rest + "\n"
			fmt.Fprint(conn, "250 ok\r\n")
		case "DATA":
			fmt.Fprint(conn, "354 go on\r\n")
			text := ""
			for in.Scan() && in.Text() != "." {
				text += in.Text() + "\r\n"
			}
			p.mu.Lock()
			p.receivedMails = append(p.receivedMails, envelope+"\n"+text)
			p.mu.Unlock()
			fmt.Fprint(conn, "250 taken\r\n")
		case "QUIT":
			fmt.Fprint(conn, "221 bye\r\n")
			return
		default:
			fmt.Fprint(conn, "250 ok\r\n")
		}
	}
}

// The summary of yesterday's usage (the digest) is due at 07:00. Monitor.Digest, which the CLI prints, returns the
// same text.
func TestTenantOwnerReceivesAlertAndDailySummaryByMailOnce(t *testing.T) {
	w, server := newMonitorFixture(t), newFakeSMTPServer(t)
	y, m, d := w.now.Date()
	w.now = time.Date(y, m, d, 6, 59, 0, 0, time.UTC)
	w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Name: "owners"}, Spec: &manifest.AlertRule{
		Format: manifest.FormatMail, URL: "smtp://" + server.Addr().String(), From: "bulkhead@bank.example", AllowPrivate: true,
	}})
	w.changeLeader(t) // The old monitor has already decided that no daily summary is needed today.
	w.evaluate(t)
	for range 3 {
		w.recordRequest(t, 1, func(r *receipt.Receipt) { r.Cost = 2_500_000_000_000 })
	}
	w.Workers.Limits = []control.LimitStatus{projectLimit("cost per month", "8.00")}
	w.recordRequest(t, 0, nil)
	for range 4 {
		w.evaluate(t)
		if err := w.Alerter.SendPending(t.Context(), w.now); err != nil {
			t.Fatal(err)
		}
		w.now = w.now.Add(time.Minute)
	}
	if len(server.receivedMails) != 2 {
		t.Fatalf("%d mails, want an alert and a digest: %q", len(server.receivedMails), server.receivedMails)
	}
	for i, want := range []string{"project web has used 80 % of its cost per month: 8.00 of 10.00.", "web/bot: 7.50 USD for 3 requests"} {
		envelope, text, _ := strings.Cut(server.receivedMails[i], "\n\n")
		msg, err := mail.ReadMessage(strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(envelope, "TO:<o@acme.example>") ||
			!strings.Contains(strings.ReplaceAll(text, "=\r\n", ""), want) || msg.Header.Get("Message-Id") == "" {
			t.Errorf("mail %d lacks %q: %s", i, want, server.receivedMails[i])
		}
	}
	digest, err := w.Alerter.Digest(t.Context(), "acme", w.now)
	if alerts := w.Cluster.State().View().Alerts("acme"); err != nil || alerts[1].Text != digest {
		t.Errorf("the digest is %q and then %q, %v", alerts[1].Text, digest, err)
	}
}

// failingLedger is a usage ledger that produces reportsUntilFailure usage reports and then returns errors.
type failingLedger struct {
	*ledger.Ledger
	reportsUntilFailure int
}

func (c *failingLedger) Report(q ledger.Query) ([]ledger.Row, error) {
	c.reportsUntilFailure--
	if c.reportsUntilFailure < 0 {
		return nil, errors.New("no usage here")
	}
	return c.Ledger.Report(q)
}

func TestDailySummaryIsNotLostWhenRuleEvaluationFails(t *testing.T) {
	w := newMonitorFixture(t)
	y, m, d := w.now.Date()
	w.now = time.Date(y, m, d, 8, 0, 0, 0, time.UTC)
	w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Name: "owners"},
		Spec: &manifest.AlertRule{Format: manifest.FormatSlack, URL: "http://127.0.0.1:1"}})
	w.recordRequest(t, 1, nil)
	// The daily summary needs 4 usage reports: today and history, each by subject and by model.
	usage := &failingLedger{ledger.NewLedger(w.Cluster), 4}
	usage.Archive = w.Archive
	w.newMonitor(usage)
	w.evaluate(t)
	w.evaluate(t)
	w.expectAlerts(t, command.DigestRule+" tenant acme")
}
