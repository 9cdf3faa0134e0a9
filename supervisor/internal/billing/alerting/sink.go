package alerting

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/wneessen/go-mail"
)

// sink is a Watch and where it sends. It connects only to addresses that a provider with the same
// allow_private may have.
type sink struct {
	*manifest.AlertRule
	view   *state.View
	ref    manifest.Ref
	id     string // by which alerts know it: NAME, or TENANT/NAME of a tenant's own
	secret string
	out    egress.Config
}

func newSink(view *state.View, o manifest.Object) sink {
	return sink{AlertRule: o.Spec.(*manifest.AlertRule), view: view, ref: o.Ref, id: strings.TrimPrefix(string(o.Tenant)+"/"+o.Name, "/")}
}

// PendingRules returns the ids of the Watches that still have to send the alert. Deleted ones do not count.
func PendingRules(view *state.View, a *command.Alert) (out []string) {
	for _, s := range sinksOf(view, a.Tenant) {
		if slices.Contains(a.Sinks, s.id) && !slices.Contains(a.Sent, s.id) {
			out = append(out, s.id)
		}
	}
	return out
}

// open opens the credential, if there is one.
func (s *sink) open(with func(bulkhead.TenantID, string, []byte) ([]byte, error)) error {
	if s.Credential == nil {
		return nil
	}
	secret, err := with(s.ref.Tenant, s.ref.SecretName(), s.Credential.Sealed)
	s.secret = string(secret)
	return err
}

func (s *sink) dial(ctx context.Context, _, address string) (net.Conn, error) {
	target, err := egress.ParseTarget("http://" + address)
	if err != nil {
		return nil, err
	}
	target.AllowPrivate = s.AllowPrivate
	conn, err := s.out.Dial(ctx, target)
	if err != nil {
		return nil, err // not conn: that is a pointer
	}
	return conn, nil
}

// send sends alerts: any number to an Alertmanager, one to anything else.
func (s *sink) send(ctx context.Context, alerts []command.Alert) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	a, header := &alerts[0], http.Header{}
	switch s.Format {
	case manifest.FormatMail:
		return s.mail(ctx, a)
	case manifest.FormatSlack:
		return s.post(ctx, strings.TrimSuffix(s.URL+"/"+s.secret, "/"), header, map[string]string{"text": string(a.Tenant) + ": " + slackText.Replace(a.Text)})
	case manifest.FormatAlertmanager:
		if s.secret != "" {
			header.Set("Authorization", "Bearer "+s.secret)
		}
		return s.post(ctx, strings.TrimSuffix(s.URL, "/")+"/api/v2/alerts", header, forAlertmanager(alerts))
	}
	return s.webhook(ctx, a)
}

// slackText escapes what would be a link or call everybody in a channel: names may come from a worker
// in foreign hands.
var slackText = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// webhook sends an alert as Standard Webhooks 1.0 says. Its id is the alert's.
func (s *sink) webhook(ctx context.Context, a *command.Alert) error {
	key, err := manifest.SigningKey(s.secret)
	if err != nil {
		return fmt.Errorf("the credential %w", err)
	}
	body, err := json.Marshal(map[string]any{"type": "usage." + a.Rule, "timestamp": stamp(a.At), "data": map[string]any{
		"id": a.ID, "tenant": a.Tenant, "subject": a.Subject, "text": a.Text, "ends_at": stamp(a.ExpiresAt), "limits": a.Limits,
	}})
	if err != nil {
		return fmt.Errorf("encode alert: %w", err)
	}
	id, at := "msg_"+string(a.Tenant)+"_"+a.ID, strconv.FormatInt(time.Now().Unix(), 10)
	sum := hmac.New(sha256.New, key)
	fmt.Fprintf(sum, "%s.%s.%s", id, at, body)
	return s.post(ctx, s.URL, http.Header{
		"Webhook-Id": {id}, "Webhook-Timestamp": {at}, "Webhook-Signature": {"v1," + base64.StdEncoding.EncodeToString(sum.Sum(nil))},
	}, json.RawMessage(body))
}

func stamp(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

// forAlertmanager returns the body of POST /api/v2/alerts. Labels hold no numbers that change, so that
// an alert stays the same one.
func forAlertmanager(alerts []command.Alert) (out []map[string]any) {
	for _, a := range alerts {
		ends := a.ExpiresAt
		if a.Ack != nil {
			ends = a.Ack.At
		}
		out = append(out, map[string]any{
			"labels":      map[string]string{"alertname": "bulkhead_" + a.Rule, "tenant": string(a.Tenant), "subject": a.Subject, "id": a.ID},
			"annotations": map[string]string{"summary": a.Text}, "startsAt": stamp(a.At), "endsAt": stamp(ends),
		})
	}
	return out
}

// post sends JSON. It follows no redirect, and wants an answer of 2xx. Its errors do not name the
// address, which may be secret.
func (s *sink) post(ctx context.Context, to string, header http.Header, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode alert: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(text))
	if err != nil {
		return errors.New("the address is no URL")
	}
	req.Header = header
	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Transport{DialContext: s.dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the sink answers %s", resp.Status)
	}
	return nil
}

// mail sends an alert by SMTP, to the tenant's owner if the Watch names nobody. A password travels
// only over TLS.
func (s *sink) mail(ctx context.Context, a *command.Alert) error {
	u, err := url.Parse(s.URL)
	if err != nil {
		return fmt.Errorf("address of the mail server: %w", err)
	}
	port, err := strconv.Atoi(cmp.Or(u.Port(), "587"))
	if err != nil {
		return fmt.Errorf("port of the mail server: %w", err)
	}
	to := s.To
	if len(to) == 0 {
		t, _ := s.view.Tenant(a.Tenant)
		to = []string{t.Spec.Owner}
	}
	m := mail.NewMsg()
	if err := errors.Join(m.From(s.From), m.To(to...)); err != nil {
		return fmt.Errorf("address mail: %w", err)
	}
	subject, _, _ := strings.Cut(a.Text, "\n")
	m.Subject("[bulkhead] " + string(a.Tenant) + ": " + subject)
	m.SetMessageIDWithValue(a.ID + "." + string(a.Tenant) + "@bulkhead")
	m.SetBodyString(mail.TypeTextPlain, a.Text+"\n\nbulkhead alerts --tenant "+string(a.Tenant)+"\n")
	options := []mail.Option{mail.WithDialContextFunc(s.dial), mail.WithPort(port), mail.WithTLSPolicy(mail.TLSOpportunistic)}
	if user, password, ok := strings.Cut(s.secret, ":"); ok {
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(user), mail.WithPassword(password), mail.WithTLSPolicy(mail.TLSMandatory))
	}
	client, err := mail.NewClient(u.Hostname(), options...)
	if err != nil {
		return fmt.Errorf("set up mail: %w", err)
	}
	return client.DialAndSendWithContext(ctx, m)
}
