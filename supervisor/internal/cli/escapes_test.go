package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A compromised worker puts control characters into the name of a limit.
func TestTopCommandSanitizesControlCharactersInOutput(t *testing.T) {
	t.Parallel()
	s, _ := startNodeWithTeams(t)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, strings.Repeat(`{"tenants":[{"tenant":"fraud","limit":{"limit":"a\u001b[2J\u009b\nb"}}]}`+"\n", 2))
	}))
	defer node.Close()
	if _, out, errs := s.run("top", "--addr", node.URL); !strings.Contains(out, "a?[2J??b") {
		t.Errorf("top prints %q, %q", out, errs)
	}
}
