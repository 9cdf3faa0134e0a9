package command

import "github.com/bulkhead-ai/bulkhead"

// CorrectUsage changes what a tenant is charged for a model on a day. Its receipts stay as they are. The
// same evidence corrects a day of a model once for each kind. Feature level 3.
type CorrectUsage struct {
	Tenant   bulkhead.TenantID `json:"tenant" maxLength:"63"`
	Day      string            `json:"day" format:"date" doc:"of the usage"`
	Provider string            `json:"provider" maxLength:"63"`
	Model    string            `json:"upstream_model" maxLength:"256" doc:"as the provider names it"`
	Kind     string            `json:"kind" enum:"unknown,price,refund" doc:"unknown: of attempts whose charge was not known, and within their bound"`
	Amount   bulkhead.Total    `json:"cost" doc:"decimal, added to what the tenant is charged; below 0 it is given back"`
	Currency string            `json:"currency" minLength:"1" maxLength:"16"`
	Evidence string            `json:"evidence" pattern:"^[0-9a-f]{64}$" doc:"SHA-256 of the provider's file, or of a letter"`
	Bound    bulkhead.Total    `json:"bound,omitzero" readOnly:"true" doc:"the most that those of kind unknown may add to a day of the model together"`
	Reason   string            `json:"reason,omitempty" readOnly:"true"`
	By       string            `json:"by,omitempty" readOnly:"true"`
}
