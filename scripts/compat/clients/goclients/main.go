// Command goclients tests Go SDKs against a gateway, as ../features.mjs does for npm packages:
//
//	BULKHEAD_URL=http://... BULKHEAD_KEY=bh_... MODELS=gpt,claude go run .
//
// It prints one JSON line for each row of the compatibility matrix. ONLY=TEXT selects the rows whose
// client or feature contains that text.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
)

// row is one row of the SDK compatibility table: the results of one feature test, one for each model.
type row struct {
	Client  string   `json:"client"`
	Feature string   `json:"feature"`
	Cells   []string `json:"cells"`
}

func main() {
	models := strings.Split(os.Getenv("MODELS"), ",")
	url, key := os.Getenv("BULKHEAD_URL"), os.Getenv("BULKHEAD_KEY")
	for _, c := range append(openaiClients(url, key), goOpenAIClient(url, key), anthropicClient(url, key)) {
		for _, f := range slices.Concat(commonFeatures, c.extraFeatures) {
			if !strings.Contains(c.name+" "+f.name, os.Getenv("ONLY")) || slices.Contains(c.unsupported, f.name) {
				continue
			}
			r := row{c.name, f.name, make([]string, len(models))}
			var all sync.WaitGroup
			for i, model := range models {
				all.Go(func() { r.Cells[i] = formatCell(f.test(&session{context.Background(), &c, models}, model)) })
			}
			all.Wait()
			if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
		}
	}
}

// apiError is an error of the gateway as an SDK reports it. Status is 0 for an error within a stream.
type apiError struct {
	Status               int
	Code, Param, Message string
}

func (r *apiError) Error() string { return fmt.Sprint(r.Status, " ", r.Code, ": ", r.Message) }

// formatCell returns "ok" for a nil error, and otherwise a short description of it.
func formatCell(err error) string {
	if err == nil {
		return "ok"
	}
	if os.Getenv("VERBOSE") != "" {
		fmt.Fprintln(os.Stderr, err)
	}
	var r *apiError
	if errors.As(err, &r) && r.Status != 0 {
		return strings.Join(strings.Fields(fmt.Sprint(r.Status, " ", r.Code, " ", r.Param)), " ")
	}
	text, _, _ := strings.Cut(err.Error(), "\n")
	return "FAILS: " + text[:min(len(text), 60)]
}

// expect returns an error that describes want and got, unless ok is true.
func expect(ok bool, want string, got any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("want %s, got %.300s", want, cmp.Or(fmt.Sprint(got), "nothing"))
}
