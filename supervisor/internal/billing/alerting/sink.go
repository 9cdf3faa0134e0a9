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

// alertSink delivers alerts to the destination of one AlertRule. Its connections are subject to the same
// egress restrictions as those of a provider with the same allow_private setting.
type alertSink struct {
	*manifest.AlertRule
	view   *state.View
	ref    manifest.Ref
	id     string // identifies the sink in alerts: NAME for a platform rule, TENANT/NAME for a tenant's
	secret string
	egress egress.Config
}

func newSink(view *state.View, o manifest.Object) alertSink {
	return alertSink{
		AlertRule: o.Spec.(*manifest.AlertRule),
		view:      view,
		ref:       o.Ref,
		id:        strings.TrimPrefix(string(o.Tenant)+"/"+o.Name, "/"),
	}
}

// PendingRules returns the IDs of the existing AlertRules that have not delivered the alert yet.
func PendingRules(view *state.View, a *command.Alert) (out []string) {
	for _, s := range sinksFor(view, a.Tenant) {
		if slices.Contains(a.Sinks, s.id) && !slices.Contains(a.Sent, s.id) {
			out = append(out, s.id)
		}
	}
	return out
}

// loadSecret decrypts the AlertRule's credential into s.secret, if there is a credential.
func (s *alertSink) loadSecret(decrypt func(bulkhead.TenantID, string, []byte) ([]byte, error)) error {
	if s.Credential == nil {
		return nil
	}
	secret, err := decrypt(s.ref.Tenant, s.ref.SecretName(), s.Credential.Sealed)
	s.secret = string(secret)
	return err
}

func (s *alertSink) dial(ctx context.Context, _, address string) (net.Conn, error) {
	target, err := egress.ParseTarget("http://" + address)
	if err != nil {
		return nil, err
	}
	target.AllowPrivate = s.AllowPrivate
	conn, err := s.egress.Dial(ctx, target)
	if err != nil {
		return nil, err // Returning conn would wrap a nil pointer in a non-nil interface.
	}
	return conn, nil
}

// send delivers alerts. Only Alertmanager accepts several at once; for other formats, pass exactly one.
func (s *alertSink) send(ctx context.Context, alerts []command.Alert) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	a, header := &alerts[0], http.Header{}
	switch s.Format {
	case manifest.FormatMail:
		return s.sendMail(ctx, a)
	case manifest.FormatSlack:
		message := map[string]string{"text": string(a.Tenant) + ": " + slackEscaper.Replace(a.Text)}
		return s.post(ctx, strings.TrimSuffix(s.URL+"/"+s.secret, "/"), header, message)
	case manifest.FormatAlertmanager:
		if s.secret != "" {
			header.Set("Authorization", "Bearer "+s.secret)
		}
		return s.post(ctx, strings.TrimSuffix(s.URL, "/")+"/api/v2/alerts", header, alertmanagerBody(alerts))
	}
	return s.sendWebhook(ctx, a)
}

// slackEscaper escapes Slack's markup for links and mentions. Alert texts contain names that a
// compromised worker could choose.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// sendWebhook posts an alert in the Standard Webhooks 1.0 format, with a message ID derived from the
// alert's ID so that the receiver can discard duplicates.
func (s *alertSink) sendWebhook(ctx context.Context, a *command.Alert) error {
	key, err := manifest.SigningKey(s.secret)
	if err != nil {
		return fmt.Errorf("the credential %w", err)
	}
	body, err := json.Marshal(map[string]any{"type": "usage." + a.Rule, "timestamp": formatMillis(a.At), "data": map[string]any{
		"id": a.ID, "tenant": a.Tenant, "subject": a.Subject, "text": a.Text, "ends_at": formatMillis(a.ExpiresAt), "limits": a.Limits,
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

func formatMillis(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

// alertmanagerBody returns the body for POST /api/v2/alerts. Alertmanager identifies an alert by its
// labels, so they contain no values that change.
func alertmanagerBody(alerts []command.Alert) (out []map[string]any) {
	for _, a := range alerts {
		ends := a.ExpiresAt
		if a.Ack != nil {
			ends = a.Ack.At
		}
		out = append(out, map[string]any{
			"labels": map[string]string{"alertname": "bulkhead_" + a.Rule,
				"tenant": string(a.Tenant), "subject": a.Subject, "id": a.ID},
			"annotations": map[string]string{"summary": a.Text}, "startsAt": formatMillis(a.At), "endsAt": formatMillis(ends),
		})
	}
	return out
}

// post sends body as JSON and expects a 2xx status. It does not follow redirects. Its errors never
// include the URL, which may contain a secret.
func (s *alertSink) post(ctx context.Context, to string, header http.Header, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode alert: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(text))
	if err != nil {
		return errors.New("the destination is not a valid URL")
	}
	req.Header = header
	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Transport{DialContext: s.dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the destination returned %s", resp.Status)
	}
	return nil
}

// sendMail sends an alert by SMTP. If the AlertRule lists no recipients, it goes to the tenant's owner.
// TLS is mandatory if there is a password.
func (s *alertSink) sendMail(ctx context.Context, a *command.Alert) error {
	u, err := url.Parse(s.URL)
	if err != nil {
		return fmt.Errorf("parse mail server address: %w", err)
	}
	port, err := strconv.Atoi(cmp.Or(u.Port(), "587"))
	if err != nil {
		return fmt.Errorf("parse mail server port: %w", err)
	}
	to := s.To
	if len(to) == 0 {
		t, _ := s.view.Tenant(a.Tenant)
		to = []string{t.Spec.Owner}
	}
	msg := mail.NewMsg()
	if err := errors.Join(msg.From(s.From), msg.To(to...)); err != nil {
		return fmt.Errorf("set mail addresses: %w", err)
	}
	subject, _, _ := strings.Cut(a.Text, "\n")
	msg.Subject("[bulkhead] " + string(a.Tenant) + ": " + subject)
	msg.SetMessageIDWithValue(a.ID + "." + string(a.Tenant) + "@bulkhead")
	msg.SetBodyString(mail.TypeTextPlain, a.Text+"\n\nbulkhead alerts --tenant "+string(a.Tenant)+"\n")
	options := []mail.Option{mail.WithDialContextFunc(s.dial), mail.WithPort(port), mail.WithTLSPolicy(mail.TLSOpportunistic)}
	if user, password, ok := strings.Cut(s.secret, ":"); ok {
		options = append(options,
			mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(user), mail.WithPassword(password),
			mail.WithTLSPolicy(mail.TLSMandatory))
	}
	client, err := mail.NewClient(u.Hostname(), options...)
	if err != nil {
		return fmt.Errorf("set up mail: %w", err)
	}
	return client.DialAndSendWithContext(ctx, msg)
}
