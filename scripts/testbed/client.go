package testbed

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// HTTPClient is the client that tests share. It does not follow redirects.
var HTTPClient = &http.Client{
	Transport:     &http.Transport{MaxIdleConnsPerHost: 8},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Response is an HTTP response whose body has been read.
type Response struct {
	Status int
	Header http.Header
	Body   string
}

// RequestID returns the ID that the gateway assigned to the request.
func (r Response) RequestID() string { return r.Header.Get("X-Request-Id") }

// ErrorCode returns the code of an OpenAI-style error body, or "" if there is none.
func (r Response) ErrorCode() string {
	_, rest, _ := strings.Cut(r.Body, `"code":"`)
	code, _, _ := strings.Cut(rest, `"`)
	return code
}

// String returns the status and the body.
func (r Response) String() string { return fmt.Sprintf("%d %s", r.Status, r.Body) }

// Open sends a request to an inference endpoint below /v1 and returns once the response headers
// have arrived. It uses POST, or GET if body is empty. key may be empty. header holds alternating
// names and values.
func (n *Node) Open(ctx context.Context, key, endpoint, body string, header ...string) (*http.Response, error) {
	return openRequest(ctx, n.URL+"/v1/"+endpoint, key, body, header)
}

// Send is like Open, but also reads the response body. If reading fails, it returns the partial
// response together with the error.
func (n *Node) Send(ctx context.Context, key, endpoint, body string, header ...string) (Response, error) {
	return readResponse(n.Open(ctx, key, endpoint, body, header...))
}

// SendAdmin is like Send for an endpoint below /admin/v1. It authenticates with the admin token.
func (n *Node) SendAdmin(ctx context.Context, endpoint, body string) (Response, error) {
	return readResponse(openRequest(ctx, n.AdminURL+"/admin/v1/"+endpoint, n.Token, body, nil))
}

func openRequest(ctx context.Context, url, bearerToken, body string, header []string) (*http.Response, error) {
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}

	req.Header.Set("Content-Type", "application/json")
	if bearerToken != "" {
		req.Header.Set("Authorization", "Bearer "+bearerToken)
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Add(header[i], header[i+1])
	}
	return HTTPClient.Do(req)
}

func readResponse(resp *http.Response, err error) (Response, error) {
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return Response{Status: resp.StatusCode, Header: resp.Header, Body: string(body)}, err
}
