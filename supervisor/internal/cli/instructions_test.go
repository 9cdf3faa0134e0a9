package cli_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSystemPromptTestCommandPrintsModelResponsesSideBySide(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.Contains(string(body), "rude") && strings.Contains(r.Header.Get("Authorization"), "k2") {
			w.WriteHeader(http.StatusForbidden)
			io.WriteString(w, `{"error":{"message":"no","code":"content_blocked"}}`)
			return
		}
		fmt.Fprintf(w, `{"choices":[{"message":{"content":"as %s\nsaid"}}]}`, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	}))
	defer server.Close()
	s := &shell{t: t, env: map[string]string{"BULKHEAD_URL": server.URL}}
	args := []string{"instructions", "test", "--model", "m", "--prompts", s.tempFile("p.txt", "hello\n\nbe rude\n"),
		"--key-file", s.tempFile("prod.key", "k1\n"), "--key-file", s.tempFile("test.key", "k2")}
	want := [][]string{{"prompt", "prod.key", "test.key"}, {"hello", "as k1 said", "as k2 said"},
		{"be rude", "as k1 said", "403 content_blocked (no)"}}
	for i, line := range strings.Split(strings.TrimSpace(s.mustRun(args...)), "\n") {
		for _, cell := range want[i] {
			if !strings.Contains(strings.ToLower(line), cell) {
				t.Errorf("line %d is %q, want %q", i, line, want[i])
			}
		}
	}
	var all []map[string]string
	if err := json.Unmarshal([]byte(s.mustRun(append(args, "-o", "json")...)), &all); err != nil ||
		len(all) != 2 || all[0]["prod.key"] != "as k1\nsaid" {
		t.Errorf("%v, %v", all, err)
	}
	s.mustFail(2, "--key-file is required", "instructions", "test", "--model", "m", "--prompts", "x")
}
