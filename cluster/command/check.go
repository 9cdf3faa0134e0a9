package command

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

const (
	maxProblemsPerError        = 20  // maximum number of problems listed in one error
	maxModelsOrEndpointsPerKey = 256 // maximum number of models, and of endpoints, per key
	maxEndpointLen             = 64  // maximum length of an endpoint name in bytes
	maxSourceNetworks          = 64  // maximum number of source networks per key
)

// Check returns an invalid_manifest error if any object is invalid by itself. The state machine
// checks the references between objects.
func (c *Apply) Check() error {
	var problems []string
	for _, o := range c.Upsert {
		for _, p := range o.Check() {
			problems = append(problems, p.String())
		}
	}
	if more := len(problems) - maxProblemsPerError; more > 0 {
		problems = append(problems[:maxProblemsPerError], fmt.Sprintf("and %d more", more))
	}
	if len(problems) > 0 {
		return bulkhead.NewError(bulkhead.CodeInvalidManifest, strings.Join(problems, "; "))
	}
	return nil
}

// Check returns an error if the key's sources, models or endpoints are malformed or too
// many.
func (c *CreateKey) Check() error {
	switch k := &c.Key; {
	case len(k.Sources) > maxSourceNetworks || slices.ContainsFunc(k.Sources, func(s string) bool { return !validSourceNetwork(s) }):
		return invalidCommand("sources", "A key can have at most 64 source networks, each in a form such as 192.0.2.0/24 or 2001:db8::/32.")
	case len(k.Models) > maxModelsOrEndpointsPerKey || len(k.Endpoints) > maxModelsOrEndpointsPerKey:
		return invalidCommand("models", "A key can list at most 256 models and 256 endpoints.")
	case slices.ContainsFunc(k.Models, func(m string) bool { return !bulkhead.ValidModel(m) }):
		return invalidCommand("models", "The key's list of models contains an invalid model name.")
	case slices.ContainsFunc(k.Endpoints, func(e string) bool { return !validEndpoint(e) }):
		return invalidCommand("endpoints", "The key's list of endpoints contains an invalid endpoint name.")
	}
	return nil
}

// validSourceNetwork reports whether s is a network in canonical CIDR form.
func validSourceNetwork(s string) bool {
	p, err := netip.ParsePrefix(s)
	return err == nil && p == p.Masked() && p.String() == s && !p.Addr().Is4In6()
}

func validEndpoint(s string) bool {
	return s != "" && len(s) <= maxEndpointLen && !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}

// Check returns an error if the node's labels are invalid.
func (c *InitCluster) Check() error { return checkLabels(c.Node.Labels) }

// Check returns an error if the node's labels are invalid.
func (c *JoinNode) Check() error { return checkLabels(c.Node.Labels) }

// Check returns an error if the node's labels are invalid.
func (c *StartNode) Check() error { return checkLabels(c.Labels) }

func checkLabels(labels map[string]string) error {
	if err := manifest.CheckLabels(labels); err != nil {
		return invalidCommand("labels", "Labels: "+err.Error()+".")
	}
	return nil
}

func invalidCommand(param, message string) error {
	return bulkhead.NewError(bulkhead.CodeInvalidCommand, message).WithParam(param)
}
