package call

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
	"github.com/bulkhead-ai/bulkhead/worker/internal/redaction"
)

// The maximum lengths of the parts of a provider's error, in bytes.
const (
	maxClientProviderMessageBytes = 2048
	maxLoggedProviderMessageBytes = 1024
	maxProviderCodeBytes          = 64
	maxProviderParamBytes         = 256
)

// providerError is an error that the provider reported in its response.
type providerError struct {
	failure *provider.Failure
	status  int
}

// Error returns a description without the provider's message, which must not reach the node's log.
func (e *providerError) Error() string {
	return fmt.Sprintf("provider responded with status %d", e.status)
}

// concernsRequest reports whether the error says what is wrong with the request, rather than with the operator's account
// or the provider itself. Only then may the client read the provider's message. The status alone does not tell, because
// some providers report an invalid credential or an exhausted balance with status 400.
func (e *providerError) concernsRequest() bool {
	switch e.status {
	case http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusForbidden, http.StatusTooManyRequests:
		return false
	}
	if e.status >= http.StatusInternalServerError {
		return false
	}

	switch e.failure.Kind {
	case bulkhead.InvalidRequest, bulkhead.NotFound, bulkhead.Conflict, bulkhead.TooLarge, bulkhead.UnsupportedMedia:
		return true
	}
	return e.failure.Code == bulkhead.CodeUpstreamNotFound
}

// describeProviderError returns the error for the client, and the text for the request log.
func (x *upstreamExchange) describeProviderError(e *providerError) (clientErr *bulkhead.Error, logText string) {
	req, name := x.req, x.target.spec.Provider
	message := req.configView.Masker(req.key).Redact(x.redact(e.failure.ProviderMessage).String(), "")
	message = redaction.Truncate(message, maxClientProviderMessageBytes)
	code := x.keepIfNotSensitive(e.failure.ProviderCode, maxProviderCodeBytes)
	logText = req.providerErrorForLog(e.status, x.redact(joinNonEmpty(code, e.failure.ProviderMessage)))

	clientErr = e.failure.ClientError()
	if x.isClientChosenModelNotFound(e) {
		clientErr = policy.ModelNotFound(req.body.summary.Model)
	}
	clientErr.Err = e
	clientErr.Param = x.keepIfNotSensitive(clientErr.Param, maxProviderParamBytes)
	if e.concernsRequest() {
		clientErr.ProviderCode = code
	}

	// The provider's message always follows its name, so that it cannot be mistaken for the gateway's.
	switch {
	case message == "" || !e.concernsRequest():
		clientErr.Message += " " + x.describeHiddenError(e, logText != "" && message != "")
	case clientErr.Code == bulkhead.CodeUpstreamInvalidRequest:
		clientErr.Message = fmt.Sprintf("Provider %q rejected the request: %s", name, message)
	default:
		clientErr.Message += fmt.Sprintf(" Provider %q responded: %s", name, message)
	}
	return clientErr, logText
}

// describeHiddenError returns the sentence that the client gets in place of the provider's message. isLogged tells
// whether the request log has that message.
func (x *upstreamExchange) describeHiddenError(e *providerError, isLogged bool) string {
	sentence := fmt.Sprintf("Provider %q responded with status %d", x.target.spec.Provider, e.status)
	if e.status == http.StatusOK {
		sentence = fmt.Sprintf("The error is in the response of provider %q", x.target.spec.Provider)
	}
	if isLogged {
		return fmt.Sprintf("%s; `bulkhead logs --request %s` shows its message.", sentence, x.req.in.Meta.Request)
	}
	return sentence + "."
}

// isClientChosenModelNotFound reports whether the provider lacks a model that the client chose through a wildcard route.
// With any other route, a missing model is the operator's mistake.
func (x *upstreamExchange) isClientChosenModelNotFound(e *providerError) bool {
	t := x.target
	chosenByClient := t.routing.Model != t.spec.Model // routing.Model still contains the wildcard
	return e.failure.Code == bulkhead.CodeUpstreamNotFound && chosenByClient && strings.Contains(e.failure.ProviderMessage, t.spec.Model)
}

// redact returns a text from a provider with everything hidden that the client must not learn.
func (x *upstreamExchange) redact(providerText string) *redaction.Text {
	req := x.req
	text := redaction.NewText(providerText)
	if providerText == "" {
		return text
	}

	text.HideProvider(x.target.provider)
	text.HideSecret(x.bearerToken)
	if stored := req.storedResponseRef.response; stored != nil {
		text.HideName(stored.upstreamID)
	}
	added := req.textsAddedByGateway()
	for _, source := range added {
		text.HideQuotesOf(source)
	}

	text.HidePatterns(func(value string) bool {
		wasAdded := slices.ContainsFunc(added, func(source string) bool { return strings.Contains(source, value) })
		wasSent := bytes.Contains(req.body.data, []byte(value)) && !wasAdded
		return wasSent || strings.Contains(x.target.spec.Model, value) // x-bulkhead-route names the model
	})
	return text
}

// keepIfNotSensitive returns a provider's error code or parameter name, or "" if it is too long or would be redacted.
func (x *upstreamExchange) keepIfNotSensitive(name string, maxBytes int) string {
	if len(name) > maxBytes || x.redact(name).String() != name {
		return ""
	}
	return name
}

// textsAddedByGateway returns the system prompt and the route's parameters, which the provider receives although the
// client did not send them.
func (req *request) textsAddedByGateway() []string {
	instructions, _ := req.configView.Instructions(req.caller.cfg.Tenant, req.key)
	texts := []string{instructions}
	for _, value := range req.route.Parameters {
		if !json.Valid([]byte(value)) {
			texts = append(texts, value)
			continue
		}
		pii.EachText([]byte(value), "", func(text, _ string) { texts = append(texts, text) })
	}
	return texts
}

// providerErrorForLog returns the value of receipt.Details.ProviderError. It also hides the request's own texts in text,
// because prompts are logged only if the environment says so, and with a retention period of their own.
func (req *request) providerErrorForLog(status int, text *redaction.Text) string {
	key := req.key
	if req.configView.LogsUsageOnly(key.Project, key.Env) || text.String() == "" {
		return ""
	}

	pii.EachText(req.body.data, req.body.formContentType, func(source, field string) {
		if field != "" && field != "type" && field != "role" && field != "model" {
			text.HideQuotesOf(source)
		}
	})
	if req.body.formContentType == "" && !req.body.isUnshortenedJSON() {
		text.HideQuotedPhrases()
	}

	message := req.configView.RedactTag(key.Project, key.Env, key.Account, text.String())
	return redaction.Truncate(strconv.Itoa(status)+" "+message, maxLoggedProviderMessageBytes)
}

// joinNonEmpty returns "code: message", or just one of the two if the other is empty.
func joinNonEmpty(code, message string) string {
	if code == "" || message == "" {
		return code + message
	}
	return code + ": " + message
}
