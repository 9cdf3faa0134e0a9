package systemtest

import (
	"bufio"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
)

// masking prints what all detectors cost on the closed loop, and when a stream's first text arrives.
// The tenants are measured in turn, so that all see the same machine.
func (b *bench) masking(n *node) error {
	prompt := " Charge 4539 1488 0343 6467 and tell ann.lee@bank.example. " + strings.Repeat("The client asks about the fees of the account and the rate of the loan; see section 12. ", 12)
	tenants := []struct {
		name, masking, key string
		runs               []result
	}{{name: "unmasked"}, {name: "prompts", masking: "action: mask"}, {name: "answers-too", masking: "responses: mask"}}
	for i, t := range tenants {
		var err error
		if tenants[i].key, err = n.tenant(t.name, b.mockURL+"/v1", everything); err != nil {
			return err
		}
		documents := prices
		if t.masking != "" {
			documents += fmt.Sprintf("---\nkind: Policy\nmetadata: {name: pii, tenant: %s}\nspec: {masking: {profile: gdpr, detectors: [secret], %s}}\n", t.name, t.masking)
		}
		if _, err := n.cli(documents, "apply", "-f", "-"); err != nil {
			return err
		}
	}
	for range 15 {
		for i, t := range tenants {
			r, err := b.load(b.at.client, "-url", n.url(), "-key", t.key, "-pid", n.pid(), "-text", prompt, "-max-tokens", "256", "-d", b.seconds(2*time.Second, time.Second))
			if err != nil || len(r.Errors) > 0 {
				return fmt.Errorf("%s: %v %v", t.name, err, r.Errors)
			}
			tenants[i].runs = append(t.runs, r)
		}
	}
	fmt.Println("\nMasking with all detectors: 1 KB prompts with two values, closed loop of 64; streams of 32 bytes every 10 ms")
	fmt.Printf("%-12s %9s %7s %14s\n", "masking", "CPU us", "ratio", "first text ms")
	cpu := func(r result) float64 { return r.CPU }
	for _, t := range tenants {
		firsts := make([]time.Duration, 21)
		for i := range firsts {
			var err error
			if firsts[i], err = firstText(n.url(), t.key, prompt); err != nil {
				return err
			}
		}
		slices.Sort(firsts)
		fmt.Printf("%-12s %9.0f %7.2f %14.1f\n", t.name, median(t.runs, cpu), median(t.runs, cpu)/median(tenants[0].runs, cpu), quantile(firsts, 0.5))
	}
	return nil
}

var someText = regexp.MustCompile(`"content":"[^"]`)

// firstText returns how long a stream takes to its first event with text.
func firstText(url, key, prompt string) (time.Duration, error) {
	r, err := http.NewRequest(http.MethodPost, url, strings.NewReader(`{"model":"mock","stream":true,"messages":[{"role":"user","content":"[[mock c=10 d=10]]`+prompt+`"}]}`))
	if err != nil {
		return 0, err
	}
	r.Header = http.Header{"Authorization": {"Bearer " + key}, "Content-Type": {"application/json"}}
	start := time.Now()
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if someText.Match(lines.Bytes()) {
			return time.Since(start), nil
		}
	}
	return 0, fmt.Errorf("a stream without text: %s", resp.Status)
}
