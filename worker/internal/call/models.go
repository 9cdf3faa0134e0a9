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

	var models []Model
	for _, name := range req.configView.Models(req.key) {
		model := Model{Name: name}
		for i, t := range req.configView.Config.Routes[name].Targets {
			if i == 0 || t.Context < model.ContextWindow {
				model.ContextWindow = t.Context
			}
		}
		models = append(models, model)
	}
	return models, nil
}
