package output

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Sparkline returns one block character per value, scaled from 0 to the largest value. The lowest
// block is reserved for values that are zero or negative.
func Sparkline(values []float64) string {
	blocks := []rune("▁▂▃▄▅▆▇█")
	out := make([]rune, len(values))
	for i, v := range values {
		level := 0
		if v > 0 {
			level = int(math.Ceil(v / slices.Max(values) * 7))
		}
		out[i] = blocks[level]
	}
	return string(out)
}

// ProgressBar returns a bar of the given width that is filled in the ratio of done to total.
func ProgressBar(done, total, width int) string {
	filled := max(0, min(width, done*width/max(1, total)))
	return fmt.Sprintf("[%-*s]", width, strings.Repeat("=", filled))
}
