// Command goclients does with Go clients what ../features.mjs does with those for Node:
//
//	BULKHEAD_URL=http://... BULKHEAD_KEY=bh_... MODELS=gpt,claude go run .
//
// It prints a line of JSON for each row of the table. ONLY=WORDS leaves out rows without the words.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
)

// row is a line of the table, with a cell for each model.
type row struct {
	Client  string   `json:"client"`
	Feature string   `json:"feature"`
	Cells   []string `json:"cells"`
}

func main() {
	models := strings.Split(os.Getenv("MODELS"), ",")
	for _, c := range clients(os.Getenv("BULKHEAD_URL"), os.Getenv("BULKHEAD_KEY")) {
		for _, f := range append(features, c.more...) {
			if !strings.Contains(c.name+" "+f.name, os.Getenv("ONLY")) || strings.Contains(c.lacks, f.name) {
				continue
			}
			r := row{c.name, f.name, make([]string, len(models))}
			var all sync.WaitGroup
			for i, model := range models {
				all.Go(func() { r.Cells[i] = outcome(f.run(&talk{context.Background(), &c, models}, model)) })
			}
			all.Wait()
			if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
		}
	}
}

// refused is what a client was told by the gateway. Status is 0 in a stream that had begun.
type refused struct {
	Status               int
	Code, Param, Message string
}

func (r *refused) Error() string { return fmt.Sprint(r.Status, " ", r.Code, ": ", r.Message) }

// outcome returns a cell: "ok", or what the client was told.
func outcome(err error) string {
	if err == nil {
		return "ok"
	}
	if os.Getenv("VERBOSE") != "" {
		fmt.Fprintln(os.Stderr, err)
	}
	var r *refused
	if errors.As(err, &r) && r.Status != 0 {
		return strings.Join(strings.Fields(fmt.Sprint(r.Status, " ", r.Code, " ", r.Param)), " ")
	}
	text, _, _ := strings.Cut(err.Error(), "\n")
	return "FAILS: " + text[:min(len(text), 60)]
}

// want returns an error unless ok.
func want(ok bool, what string, got any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("want %s, got %.300s", what, cmp.Or(fmt.Sprint(got), "nothing"))
}
