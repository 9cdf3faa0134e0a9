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

// AlertRule sends alerts about usage and can throttle or suspend the tenant concerned. A tenant's
// rule covers that tenant, and a platform rule covers all tenants.
type AlertRule struct {
	Rules        []string    `json:"rules,omitempty" doc:"Names of the rules whose alerts are sent, as listed by bulkhead alerts. digest is the daily report. Default: all."`
	Percent      int         `json:"percent,omitempty" doc:"Percentage of a budget from which alerts are sent: 50, 80, 95 or 100. Default: 50."`
	Quiet        string      `json:"quiet,omitempty" doc:"Quiet hours in the tenant's time zone, such as 20:00-07:00. Alerts raised during them are sent afterwards."`
	Action       string      `json:"action,omitempty" doc:"notify only sends the alert. throttle applies limits to the tenant until the end of its day. suspend rejects all requests until then. bulkhead alerts ack ends both. Default: notify."`
	Limits       *Limits     `json:"limits,omitempty" doc:"Limits that the action throttle applies."`
	Format       string      `json:"format,omitempty" doc:"webhook (Standard Webhooks), slack, alertmanager or mail. Default: nothing is sent."`
	URL          string      `json:"url,omitempty" doc:"An http or https URL, or an smtp URL for mail."`
	From         string      `json:"from,omitempty" doc:"Sender address for mail."`
	To           []string    `json:"to,omitempty" doc:"Recipients for mail. Default: the tenant's owner."`
	AllowPrivate bool        `json:"allow_private,omitempty" doc:"Allow loopback and private addresses."`
	Credential   *Credential `json:"credential,omitempty" doc:"Credential for the destination."`
}

// The values of AlertRule.Format.
const (
	FormatWebhook      = "webhook"
	FormatSlack        = "slack"
	FormatAlertmanager = "alertmanager"
	FormatMail         = "mail"
)

// The values of AlertRule.Action.
const (
	ActionNotify   = "notify"
	ActionThrottle = "throttle"
	ActionSuspend  = "suspend"
)

// Summary describes the object in a few words for listings. It implements Spec.
func (rule *AlertRule) Summary() string {
	return strings.Join(strings.Fields(cmp.Or(rule.Action, ActionNotify)+" "+rule.Format+" "+rule.URL), " ")
}

// Secret returns the credential, or nil if there is none. It implements CredentialHolder.
func (rule *AlertRule) Secret() *Credential { return rule.Credential }

// WithSecret returns a copy of the spec that has the credential c. It implements CredentialHolder.
func (rule *AlertRule) WithSecret(c *Credential) Spec {
	next := *rule
	next.Credential = c
	return &next
}

func (rule *AlertRule) check(c *objectChecker) {
	if len(rule.Rules) > maxNameListLength {
		c.addProblem("spec.rules", tooManyMessage(len(rule.Rules), maxNameListLength, "rules"))
	}
	if len(rule.To) > maxNameListLength {
		c.addProblem("spec.to", tooManyMessage(len(rule.To), maxNameListLength, "recipients"))
	}
	if !slices.Contains([]int{0, 50, 80, 95, 100}, rule.Percent) {
		c.addProblem("spec.percent", "must be 50, 80, 95 or 100")
	}
	if _, _, ok := rule.QuietHours(); !ok {
		c.addProblem("spec.quiet", fmt.Sprintf("%.40q is not a time range such as 20:00-07:00", rule.Quiet))
	}
	if !slices.Contains([]string{"", ActionNotify, ActionThrottle, ActionSuspend}, rule.Action) {
		c.addProblem("spec.action", "must be notify, throttle or suspend")
	}
	if (rule.Limits != nil) != (rule.Action == ActionThrottle) {
		c.addProblem("spec.limits", "is required with the action throttle, and not allowed with other actions")
	}
	if rule.Action != "" && rule.Action != ActionNotify && len(rule.Rules) == 0 {
		c.addProblem("spec.rules", "is missing; list the rules that should "+rule.Action+" a tenant")
	}
	c.checkLimits("spec.limits", rule.Limits)
	rule.checkDestination(c)
	c.checkCredential(rule.Credential)
}

// checkDestination validates the destination of the alerts.
func (rule *AlertRule) checkDestination(c *objectChecker) {
	u, err := url.Parse(rule.URL)
	switch {
	case rule.Format == "" && rule.URL == "" && rule.From == "" && rule.To == nil && rule.Credential == nil:
		if rule.Action == "" || rule.Action == ActionNotify {
			c.addProblem("spec.format", "is missing; use webhook, slack, alertmanager or mail")
		}
	case rule.Format == FormatMail:
		if err != nil || u.Scheme != "smtp" || u.Hostname() == "" || u.User != nil {
			c.addProblem("spec.url", "must be smtp://HOST:PORT; put the user in credential")
		}
		c.checkEmail("spec.from", rule.From)
		for i, to := range rule.To {
			c.checkEmail(fmt.Sprintf("spec.to[%d]", i), to)
		}
	case !slices.Contains([]string{FormatWebhook, FormatSlack, FormatAlertmanager}, rule.Format):
		c.addProblem("spec.format", "must be webhook, slack, alertmanager or mail")
	default:
		c.checkBaseURL("spec.url", rule.URL)
		if rule.Format == FormatWebhook && rule.Credential == nil {
			c.addProblem("spec.credential", "is missing; it is needed to sign webhooks")
		}
	}
}

func (rule *AlertRule) checkReferences(c *referenceChecker, from Ref) {
	c.checkCredentialIsSealed(from, rule.Credential)
}

// SigningKey decodes a Standard Webhooks secret: "whsec_" followed by 24 to 64 bytes in base64.
func SigningKey(secret string) ([]byte, error) {
	text, ok := strings.CutPrefix(secret, "whsec_")
	key, err := base64.StdEncoding.DecodeString(text)
	if !ok || err != nil || len(key) < 24 || len(key) > 64 {
		return nil, errors.New("is not a Standard Webhooks secret: use whsec_ followed by 24 to 64 bytes in base64")
	}
	return key, nil
}

// QuietHours returns the start and end of the quiet hours as offsets from midnight. Both are 0 if
// Quiet is empty. ok is false if Quiet is malformed.
func (rule *AlertRule) QuietHours() (from, to time.Duration, ok bool) {
	if rule.Quiet == "" {
		return 0, 0, true
	}
	first, last, _ := strings.Cut(rule.Quiet, "-")
	begin, err1 := time.Parse("15:04", first)
	end, err2 := time.Parse("15:04", last)
	midnight := time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC)
	return begin.Sub(midnight), end.Sub(midnight), err1 == nil && err2 == nil && begin != end
}
