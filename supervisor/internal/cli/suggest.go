package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// unknownCommandError returns a usage error for a word that is not a subcommand of cmd, with the commands that the user
// may have meant.
func unknownCommandError(cmd *cobra.Command, word string) error {
	cmd.SuggestionsMinimumDistance = 2
	var candidates []string
	for _, name := range cmd.SuggestionsFor(word) {
		candidates = append(candidates, cmd.CommandPath()+" "+name)
	}
	for _, c := range allCommands(cmd)[1:] {
		if c.Name() == word {
			candidates = append(candidates, c.CommandPath())
		}
	}

	// The hidden command groups are those of kinds, which are written only as manifests.
	isWrite := slices.Contains([]string{"create", "add", "edit", "update", "set"}, word)
	if isWrite && cmd.Hidden {
		return usageErrorf("unknown command %q for %q; write a manifest (see bulkhead explain %s) and run bulkhead apply -f FILE",
			word, cmd.CommandPath(), cmd.Name())
	}
	if len(candidates) == 0 {
		return commandErrorf(cmd, "unknown command %q", word)
	}
	return usageErrorf("unknown command %q for %q; did you mean %s?", word, cmd.CommandPath(), joinWords(slices.Compact(candidates), "or"))
}

// explainFlagError turns an error in the flags of cmd into a usage error. If the flags follow a subcommand that does not
// exist, it reports that instead, because it is the cause.
func explainFlagError(cmd *cobra.Command, err error) error {
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasSubCommands() {
		if unknownCommand := cmd.ValidateArgs(words); unknownCommand != nil {
			return unknownCommand
		}
	}
	return commandErrorf(cmd, "%w", err)
}

// suggestedFor makes the error for each of the unknown commands in words point to c, and returns c.
func suggestedFor(c *cobra.Command, words ...string) *cobra.Command {
	c.SuggestFor = append(c.SuggestFor, words...)
	return c
}

// joinWords joins a list that is not empty as in "a, b and c".
func joinWords(words []string, conjunction string) string {
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
}
