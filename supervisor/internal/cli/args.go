package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// commandErrorf returns a usage error about the arguments or flags of cmd, which points to the command's help.
func commandErrorf(cmd *cobra.Command, format string, args ...any) error {
	return usageErrorf("%w (see %s --help)", fmt.Errorf(format, args...), cmd.CommandPath())
}

// noArgs rejects positional arguments with a usage error that suggests the likely intent.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if cmd.Flags().Lookup("tenant") != nil {
		return usageErrorf("unexpected argument %q; did you mean --tenant %s?", args[0], args[0])
	}
	if cmd.Flags().Lookup("file") != nil {
		return usageErrorf("unexpected argument %q; did you mean --file %s?", args[0], args[0])
	}
	if !cmd.HasSubCommands() {
		return commandErrorf(cmd, "unexpected argument %q", args[0])
	}
	return unknownCommandError(cmd, args[0])
}

// noArgsOrList is noArgs for a command that lists something and is named after it, such as alerts. It also accepts the
// word "list", which other nouns require.
func noArgsOrList(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && args[0] == "list" {
		return nil
	}
	return noArgs(cmd, args)
}

// exactArgs requires one positional argument for each of the names.
func exactArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != len(names) {
			return commandErrorf(cmd, "expected %s", strings.Join(names, " "))
		}
		return nil
	}
}

// optionalArg allows at most one positional argument, which has the given name.
func optionalArg(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 {
			return commandErrorf(cmd, "expected at most one %s", name)
		}
		return nil
	}
}

// requireFlags returns a usage error that names all of the flags that are missing or empty. A command calls it once,
// before any other check, with every flag whose help text says "(required)". Cobra's own check is not used, because
// its error would exit with ExitFailure, and because some flags are required only together with others.
func requireFlags(cmd *cobra.Command, names ...string) error {
	var missing []string
	for _, name := range names {
		flag := cmd.Flags().Lookup(name)
		isEmpty := flag.Value.Type() == "string" && flag.Value.String() == ""
		if !flag.Changed || isEmpty {
			missing = append(missing, "--"+name)
		}
	}

	switch len(missing) {
	case 0:
		return nil
	case 1:
		return commandErrorf(cmd, "%s is required", missing[0])
	}
	return commandErrorf(cmd, "%s are required", joinWords(missing, "and"))
}
