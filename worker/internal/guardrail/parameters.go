package guardrail

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// reasoningEffortFields maps an endpoint to the object that holds its reasoning effort. Other endpoints
// have the top-level field reasoning_effort.
var reasoningEffortFields = map[bulkhead.Endpoint]string{
	bulkhead.Responses: "reasoning",
	bulkhead.Messages:  "output_config",
}

// AddRouteParameters returns the body with every default parameter of the route that the client
// has not set. Requests to endpoints that generate no text are left unchanged.
func AddRouteParameters(req Request) []byte {
	parameters := req.Route.Parameters
	if len(parameters) == 0 || req.Summary.Outputs() == 0 {
		return req.Body
	}

	var edits []rawjson.Edit
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		value := parameters[name]
		if !json.Valid([]byte(value)) {
			value = rawjson.Quote(value)
		}
		if object := reasoningEffortFields[req.Endpoint]; object != "" && name == "reasoning_effort" {
			name, value = object, `{"effort":`+value+`}`
		}
		if rawjson.Find(req.Body, name) == nil {
			edits = append(edits, rawjson.InsertMember(req.Body, name, value))
		}
	}
	return rawjson.Splice(req.Body, edits)
}
