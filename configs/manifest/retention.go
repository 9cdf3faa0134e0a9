package manifest

import (
	"strconv"
	"strings"
	"time"
)

// Forever is the retention period that applies if none is configured.
const Forever = 36500 * 24 * time.Hour

// Retention is how long a tenant's request log keeps a request after it has completed.
type Retention struct {
	Log     time.Duration // for the log entry; at most Forever
	Content time.Duration // for the prompt and response text; at most Log
}

// Within returns r with Log lowered to at most log and Content to at most content. Both arguments are
// periods as written in a manifest, such as "90d". An empty string imposes no cap.
func (r Retention) Within(log, content string) Retention {
	return Retention{min(r.Log, parseRetention(log)), min(r.Content, parseRetention(log), parseRetention(content))}
}

// parseRetention parses a retention from "1d" to "36499d". It returns Forever for any other text.
func parseRetention(text string) time.Duration {
	number, ok := strings.CutSuffix(text, "d")
	n, err := strconv.ParseUint(number, 10, 16)
	if !ok || err != nil || n == 0 {
		return Forever
	}
	return min(time.Duration(n)*24*time.Hour, Forever)
}

func (c *objectChecker) checkRetention(field, log, content string) {
	check := func(name, text string) {
		if text != "" && parseRetention(text) == Forever {
			c.addProblem(field+name, "must be a number of days from 1d to 36499d, such as 90d")
		}
	}
	check(".log_retention", log)
	check(".content_retention", content)
}
