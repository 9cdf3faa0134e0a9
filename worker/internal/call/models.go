package call

import "context"

// Model describes a model under the name that clients use.
type Model struct {
	Name          string
	ContextWindow int64 // the smallest context window of its targets, in tokens; 0 if any is unknown
}

// Models returns the models that the sender of in may call, sorted by name. The request is not
// metered and leaves no receipt.
func (c *Caller) Models(ctx context.Context, in Request) ([]Model, error) {
	req := c.newRequest(ctx, in, nil)
	if err := req.run([]stage{authenticate, checkSender}); err != nil {
		return nil, err
	}

	config := req.configView.Config
	var models []Model
	for _, name := range req.configView.Models(req.key) {
		window := config.WildcardModels[name]
		if route, ok := config.Routes[name]; ok {
			window = route.ContextWindow()
		}
		models = append(models, Model{Name: name, ContextWindow: window})
	}
	return models, nil
}
