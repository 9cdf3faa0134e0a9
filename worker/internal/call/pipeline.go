package call

import (
	"fmt"
	"runtime/debug"
	"slices"
)

// newPipeline returns the stages of a request in the order in which they run. It is called once
// per Caller, so a stage may be a closure or method value with state of its own.
func newPipeline() []stage {
	return []stage{
		// Check the sender. These stages do not read the body.
		authenticate,
		registerInflight,
		checkSender,

		// Parse the request and check that the sender may make it.
		readBody,
		resolveStoredResponse,
		authorizeModel,

		// Respond without a provider if possible.
		replayIdempotent,

		// Apply the route and the policies to the body.
		resolveRoute,
		filterFields,
		addRouteParameters,
		maskSensitiveValues,
		checkContent,
		addInstructions,

		// Reserve usage against the limits, call a provider, and record the actual usage.
		selectTargets,
		orderTargets,
		dispatch,
	}
}

// A stage is one step in the processing of a request. It reads the input and the results of
// earlier stages from req, and may
//
//   - reject the request by returning an error, which the client gets and a receipt records;
//   - rewrite the request with req.body.replace;
//   - respond to the request with req.respond, which skips all later stages;
//   - observe the response of the provider with req.observeResponse;
//   - schedule work for the end of the request with req.onEnd.
//
// Stages of different requests run concurrently.
type stage func(req *request) error

// run passes the request through the stages until one of them responds or fails. It returns an
// error only if the client has not received a response. A panic becomes such an error.
func (req *request) run(stages []stage) (err error) {
	defer req.runCleanups()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()

	for _, stage := range stages {
		if err := stage(req); err != nil || req.out.responded {
			return err
		}
	}
	return nil
}

// onEnd schedules cleanup to run when the pipeline has ended, however it ends. Like deferred calls,
// cleanups run in reverse order.
func (req *request) onEnd(cleanup func(req *request)) {
	req.cleanups = append(req.cleanups, cleanup)
}

func (req *request) runCleanups() {
	for _, cleanup := range slices.Backward(req.cleanups) {
		cleanup(req)
	}
	req.cleanups = nil
}
