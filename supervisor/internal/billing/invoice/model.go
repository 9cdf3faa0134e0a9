package invoice

import (
	"regexp"
	"slices"
	"strings"
)

// Parts of a model's name that do not tell models apart: who serves it and where, its day, its
// revision, and what was metered.
var (
	vendors = regexp.MustCompile(`^.*/|^([a-z]+\.)+`)                                        // anthropic/, us.anthropic.
	noise   = regexp.MustCompile(`-v[0-9]+(:[0-9]+)?$|\b20[0-9]{2}-?[0-9]{2}-?[0-9]{2}\b|` + // -v1:0, 2024-08-06
		`\b[0-9]{4}\b|^(us|eu|ap|ca|sa|me|af|il)[a-z]{1,2}[0-9]-|` + // 0513, USE1-
		`\b(cache|cached|cchd|read|write|creation|input|inp|output|outp|completion|prompt|tokens?|tokencount|count|units?|1[km]|` +
		`global|glbl|regional|regnl|data|zone|dzone|dz|batch|standard|` +
		`ga|generate content|thinking on|thinking text|text|predictions|online|long|flex|priority)\b`)
	runs = regexp.MustCompile(`[a-z]+|[0-9]+`)
)

// modelKey returns a text that is equal for all names of a model, such as claude-sonnet-4-5-20250929,
// "Claude Sonnet 4.5" and USE1-Claude4.5Sonnet-input-tokens. Snapshots of a model share it.
func modelKey(name string) string {
	name = vendors.ReplaceAllString(strings.ReplaceAll(strings.ToLower(strings.TrimSpace(name)), "_", "-"), "")
	parts := runs.FindAllString(noise.ReplaceAllString(name, " "), -1)
	slices.Sort(parts)
	return strings.Join(parts, " ")
}
