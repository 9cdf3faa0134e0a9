package launchcheck

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
)

// maxResponseBytes limits how much of a response body is read.
const maxResponseBytes = 4 << 20

// Gateway is a minimal client of the inference API.
type Gateway struct {
	URL  string // base URL, without /v1
	HTTP *http.Client
}

// Response is the gateway's response to a chat completion.
type Response struct {
	Status    int
	RequestID bulkhead.RequestID
	Cost      string        // value of the x-bulkhead-cost header
	Code      bulkhead.Code // error code, if Status is not 200
	Message   string        // error message, if Status is not 200
	Body      []byte
}

// String returns the status, error code and error message of the response.
func (r Response) String() string {
	s := strconv.Itoa(r.Status)
	if r.Code != "" {
		s += " " + string(r.Code)
	}
	if r.Message != "" {
		s += " (" + r.Message + ")"
	}
	return s
}

// ChatCompletion sends body with the given API key. If tagged is set, it adds the headers that attribute the
// request to a feature and a user, both named "launch-check". An HTTP error status is not an error, and errors
// never contain the key.
func (g *Gateway) ChatCompletion(ctx context.Context, key string, body []byte, tagged bool) (Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, g.URL+"/v1/chat/completions", bytes.NewReader(body))
	if err != nil {
		return Response{}, fmt.Errorf("send a request to %s: %w", g.URL, err)
	}
	req.Header.Set("Authorization", "Bearer "+key)
	req.Header.Set("Content-Type", "application/json")
	if tagged {
		req.Header.Set("X-Bulkhead-Feature", launchCheckName)
		req.Header.Set("X-Bulkhead-User", launchCheckName)
	}

	resp, err := g.HTTP.Do(req)
	if err != nil {
		return Response{}, fmt.Errorf("send a request to %s: %w", g.URL, err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return Response{}, fmt.Errorf("read the response from %s: %w", g.URL, err)
	}

	result := Response{
		Status:    resp.StatusCode,
		RequestID: bulkhead.RequestID(resp.Header.Get("X-Request-Id")),
		Cost:      resp.Header.Get("X-Bulkhead-Cost"),
		Body:      raw,
	}
	var errorBody struct {
		Error struct {
			Code    bulkhead.Code `json:"code"`
			Message string        `json:"message"`
			Details struct {
				Code bulkhead.Code `json:"error_code"` // set if the field "code" is the provider's
			} `json:"details"`
		} `json:"error"`
	}
	if resp.StatusCode != http.StatusOK && json.Unmarshal(raw, &errorBody) == nil {
		result.Code = cmp.Or(errorBody.Error.Details.Code, errorBody.Error.Code)
		result.Message = errorBody.Error.Message
	}
	return result, nil
}
