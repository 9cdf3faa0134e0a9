package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// serveSimulatedHistory records the stream of control.SimulatedRequest in the request body. Once the receipts are
// durable, it responds with 204.
func (s *service) serveSimulatedHistory(w http.ResponseWriter, r *http.Request) {
	if err := s.recordSimulatedHistory(r.Context(), r.Body); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (s *service) recordSimulatedHistory(ctx context.Context, history io.Reader) error {
	for in := json.NewDecoder(history); in.More(); {
		var request control.SimulatedRequest
		if err := in.Decode(&request); err != nil {
			return fmt.Errorf("decode simulated request: %w", err)
		}
		if err := s.providerCaller.RecordSimulated(ctx, &request); err != nil {
			return fmt.Errorf("record simulated request: %w", err)
		}
	}
	return s.worker.accountant.Sync(ctx)
}
