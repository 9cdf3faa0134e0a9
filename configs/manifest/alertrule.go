package manifest

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// AlertRule sends alerts about tenants' usage to people and programs, and can slow a tenant down: one of
// the platform (without a tenant) is about every tenant, one of a tenant about that tenant.
type AlertRule struct {
	Rules        []string    `json:"rules,omitempty" doc:"Of which rules it sends alerts, as bulkhead alerts names them; digest is the daily report. Default: all."`
	Percent      int         `json:"percent,omitempty" doc:"Used part of a budget from which on it sends: 50, 80, 95 or 100. Default: 50."`
	Quiet        string      `json:"quiet,omitempty" doc:"Part of the tenant's day after which it sends what was seen in it, such as 20:00-07:00."`
	Action       string      `json:"action,omitempty" doc:"notify sends only. throttle puts limits on the tenant until the end of its day. suspend lets no request pass until then. bulkhead alerts ack ends both. Default: notify."`
	Limits       *Limits     `json:"limits,omitempty" doc:"Those of throttle."`
	Format       string      `json:"format,omitempty" doc:"webhook (Standard Webhooks), slack, alertmanager or mail. Default: nothing is sent."`
	URL          string      `json:"url,omitempty" doc:"http or https; smtp for mail."`
	From         string      `json:"from,omitempty" doc:"Sender of mail."`
	To           []string    `json:"to,omitempty" doc:"Who gets the mail. Default: the tenant's owner."`
	AllowPrivate bool        `json:"allow_private,omitempty" doc:"Allow loopback and private addresses."`
	Credential   *Credential `json:"credential,omitempty" doc:"What the address wants as a credential."`
}

// The formats in which a Watch sends.
const (
	FormatWebhook      = "webhook"
	FormatSlack        = "slack"
	FormatAlertmanager = "alertmanager"
	FormatMail         = "mail"
)

// The actions of a Watch.
const (
	ActionNotify   = "notify"
	ActionThrottle = "throttle"
	ActionSuspend  = "suspend"
)

// Summary implements Spec.
func (w *AlertRule) Summary() string {
	return strings.Join(strings.Fields(cmp.Or(w.Action, ActionNotify)+" "+w.Format+" "+w.URL), " ")
}

// Secret implements Secured.
func (w *AlertRule) Secret() *Credential { return w.Credential }

// WithSecret implements Secured.
func (w *AlertRule) WithSecret(c *Credential) Spec {
	next := *w
	next.Credential = c
	return &next
}

func (w *AlertRule) check(c *object) {
	if len(w.Rules) > maxNamed || len(w.To) > maxNamed {
		c.add("spec.rules", fmt.Sprintf("more than %d names", maxNamed))
	}
	if !slices.Contains([]int{0, 50, 80, 95, 100}, w.Percent) {
		c.add("spec.percent", "want 50, 80, 95 or 100")
	}
	if _, _, ok := w.QuietHours(); !ok {
		c.add("spec.quiet", fmt.Sprintf("%.40q is no part of a day such as 20:00-07:00", w.Quiet))
	}
	if !slices.Contains([]string{"", ActionNotify, ActionThrottle, ActionSuspend}, w.Action) {
		c.add("spec.action", "want notify, throttle or suspend")
	}
	if (w.Limits != nil) != (w.Action == ActionThrottle) {
		c.add("spec.limits", "belong to the action throttle, which needs them")
	}
	if w.Action != "" && w.Action != ActionNotify && len(w.Rules) == 0 {
		c.add("spec.rules", "are missing: say which of them "+w.Action+" a tenant")
	}
	c.limits("spec.limits", w.Limits)
	w.checkSink(c)
	c.secret(w.Credential)
}

func (w *AlertRule) checkSink(c *object) {
	u, err := url.Parse(w.URL)
	switch {
	case w.Format == "" && w.URL == "" && w.From == "" && w.To == nil && w.Credential == nil:
		if w.Action == "" || w.Action == ActionNotify {
			c.add("spec.format", "is missing: it would tell nobody")
		}
	case w.Format == FormatMail:
		if err != nil || u.Scheme != "smtp" || u.Hostname() == "" || u.User != nil {
			c.add("spec.url", "want smtp://HOST:PORT, and the user in credential")
		}
		c.email("spec.from", w.From)
		for i, to := range w.To {
			c.email(fmt.Sprintf("spec.to[%d]", i), to)
		}
	case !slices.Contains([]string{FormatWebhook, FormatSlack, FormatAlertmanager}, w.Format):
		c.add("spec.format", "want webhook, slack, alertmanager or mail")
	default:
		c.baseURL("spec.url", w.URL)
		if w.Format == FormatWebhook && w.Credential == nil {
			c.add("spec.credential", "is missing: it signs what is sent")
		}
	}
}

func (w *AlertRule) refer(c *set, from Ref) {
	if w.Credential != nil && len(w.Credential.Sealed) == 0 {
		c.add(from, "spec.credential", "is not sealed to this cluster")
	}
}

// SigningKey returns the key in a secret of Standard Webhooks: whsec_ and base64 of 24 to 64 bytes.
func SigningKey(secret string) ([]byte, error) {
	text, ok := strings.CutPrefix(secret, "whsec_")
	key, err := base64.StdEncoding.DecodeString(text)
	if !ok || err != nil || len(key) < 24 || len(key) > 64 {
		return nil, errors.New("is no secret of Standard Webhooks: want whsec_ and base64 of 24 to 64 bytes")
	}
	return key, nil
}

// QuietHours returns begin and end of Quiet as times since midnight; both are 0 if there is none. It
// reports false if Quiet is malformed.
func (w *AlertRule) QuietHours() (from, to time.Duration, ok bool) {
	if w.Quiet == "" {
		return 0, 0, true
	}
	first, last, _ := strings.Cut(w.Quiet, "-")
	begin, err1 := time.Parse("15:04", first)
	end, err2 := time.Parse("15:04", last)
	midnight := time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC)
	return begin.Sub(midnight), end.Sub(midnight), err1 == nil && err2 == nil && begin != end
}
