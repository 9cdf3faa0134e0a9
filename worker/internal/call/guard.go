package call

import (
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// guard returns the body as it may leave the tenant's walls: with masks in place of personal data,
// and under the instructions of the policies and the project. It fails if a policy blocks what the
// body holds.
func (q *request) guard(body []byte) (_ []byte, err error) {
	if q.endpoint.HasID() {
		return body, nil
	}
	if q.content = q.view.LogContent(q.key); q.content == manifest.ContentFull {
		q.asked = string(body[:min(len(body), accounting.MaxContentSize)])
	}
	if g := q.view.Masker(q.key); g != nil {
		q.masks = g.NewSession(q.stored != nil)
		if q.in.ContentType != "" {
			body, err = q.masks.MaskForm(body, q.in.ContentType)
		} else {
			body, err = q.masks.MaskBody(body)
		}
		q.line.Masked = q.masks.Counts()
	}
	if q.content == manifest.ContentMasked && q.in.ContentType == "" {
		q.asked = q.view.RedactForLog(q.key, body)
		q.asked = q.asked[:min(len(q.asked), accounting.MaxContentSize)]
	}
	if line := q.view.Labels(q.key).Text; line != "" && q.doc.Outputs() > 0 {
		if q.masks == nil {
			q.masks = new(pii.Masker).NewSession(false)
		}
		q.masks.SetLabel(line)
	}
	text, versions := q.view.Instructions(q.h.cfg.Tenant, q.key)
	if err == nil {
		err = q.guardrails(body, text != "")
	}
	if err != nil || text == "" {
		return body, err
	}
	told := translate.AddInstructions(q.endpoint, body, text)
	if len(told) > len(body) {
		q.line.Instructions = versions
	}
	return told, nil
}

// hear collects a part of an answer for the log, if that has it so: restored says whether the part has
// the client's values.
func (q *request) hear(b []byte, events, restored bool) {
	if q.content == manifest.ContentNone || q.content == "" || restored != (q.content == manifest.ContentFull) {
		return
	}
	if events {
		b = pii.EventText(b)
	}
	q.said = append(q.said, b[:min(len(b), accounting.MaxContentSize+overlap-len(q.said))]...)
}

// overlap is how much more of an answer is collected than is logged, so that a value is not cut before it is masked.
const overlap = 4 << 10

// logged returns the texts for the log, nil if it has none.
func (q *request) logged() *accounting.Content {
	said := string(q.said)
	switch q.content {
	case manifest.ContentFull:
	case manifest.ContentMasked:
		said = q.view.RedactForLog(q.key, q.said)
	default:
		return nil
	}
	return &accounting.Content{Prompt: q.asked, Response: said[:min(len(said), accounting.MaxContentSize)]}
}
