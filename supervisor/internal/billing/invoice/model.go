package invoice

import (
	"regexp"
	"slices"
	"strings"
)

// Patterns for the parts of a model name on an invoice that do not identify the model: the vendor, region,
// snapshot date, revision, and the words that describe the kind of tokens charged.
var (
	// Matches prefixes such as anthropic/ and us.anthropic.
	vendorPrefixPattern = regexp.MustCompile(`^.*/|^([a-z]+\.)+`)
	// Matches revisions and dates such as -v1:0 and 2024-08-06.
	modelNameNoisePattern = regexp.MustCompile(`-v[0-9]+(:[0-9]+)?$|\b20[0-9]{2}-?[0-9]{2}-?[0-9]{2}\b|` +
		// Matches short dates and regions such as 0513 and USE1-.
		`\b[0-9]{4}\b|^(us|eu|ap|ca|sa|me|af|il)[a-z]{1,2}[0-9]-|` +
		`\b(cache|cached|cchd|read|write|creation|input|inp|output|outp|completion|prompt|tokens?|tokencount|count|units?|1[km]|` +
		`global|glbl|regional|regnl|data|zone|dzone|dz|batch|standard|` +
		`ga|generate content|thinking on|thinking text|text|predictions|online|long|flex|priority)\b`)
	wordPattern = regexp.MustCompile(`[a-z]+|[0-9]+`)
)

// normalizeModelName normalizes a model name, so that claude-sonnet-4-5-20250929, "Claude Sonnet 4.5" and
// USE1-Claude4.5Sonnet-input-tokens give the same key. All snapshots of a model share one key.
func normalizeModelName(name string) string {
	name = vendorPrefixPattern.ReplaceAllString(strings.ReplaceAll(strings.ToLower(strings.TrimSpace(name)), "_", "-"), "")
	parts := wordPattern.FindAllString(modelNameNoisePattern.ReplaceAllString(name, " "), -1)
	slices.Sort(parts)
	return strings.Join(parts, " ")
}
