package wire

import "github.com/bulkhead-ai/bulkhead"

// ChargeCorrection adjusts a tenant's charge for one model on one day. It has the fields of the cluster
// command that records it, but is a separate type so that clients do not depend on cluster packages.
type ChargeCorrection struct {
	Tenant   bulkhead.TenantID `json:"tenant" maxLength:"63"`
	Day      string            `json:"day" format:"date" doc:"Day of the usage."`
	Provider string            `json:"provider" maxLength:"63"`
	Model    string            `json:"upstream_model" maxLength:"256" doc:"The provider's name for the model."`
	Kind     string            `json:"kind" enum:"unknown,price,refund" doc:"The kind unknown settles attempts whose charge was unknown, up to their upper bound."`
	Amount   bulkhead.Total    `json:"cost" doc:"Decimal amount added to the tenant's charge; a negative amount is a refund."`
	Currency string            `json:"currency" minLength:"1" maxLength:"16"`
	Evidence string            `json:"evidence" pattern:"^[0-9a-f]{64}$" doc:"SHA-256 of the supporting document, such as the provider's usage file."`
	Bound    bulkhead.Total    `json:"bound,omitzero" readOnly:"true" doc:"Maximum total of all corrections of kind unknown for this model and day."`
	Reason   string            `json:"reason,omitempty" readOnly:"true"`
	By       string            `json:"by,omitempty" readOnly:"true"`
}
