package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// Exit statuses.
const (
	ExitOK      = 0
	ExitFailure = 1
	ExitUsage   = 2
)

// Programs are what the daemon provides. A function blocks until its program
// ends; its error, if any, is printed.
type Programs struct {
	Version     string
	Server      func(ctx context.Context, cfg configs.Server) error
	Dev         func(ctx context.Context, opts DevOptions) error
	Doctor      func(ctx context.Context, opts DoctorOptions) error
	Cluster     ClusterOps
	PrepareGPUs func(gid int, cfg configs.Server, out io.Writer) error // prepares the machine's GPUs for the group
	AlertRules  string                                                 // of alerts, a line each
	// Spawner is the hidden child that starts workers; it answers the exit
	// status.
	Spawner func() int
}

// DevOptions are the flags of bulkhead dev.
type DevOptions struct {
	Data        string // folder, made if need be
	Listen      string // data plane
	AdminListen string
	AllowPlain  bool      // the addresses may be other than loopback ones
	Demo        bool      // send traffic, let a budget run out and kill a worker
	Nodes       int       // 1, or a cluster of 3 on loopback
	Out         io.Writer // for the curl line
}

// DoctorOptions are the flags of bulkhead doctor.
type DoctorOptions struct {
	Config configs.Server // of the node, or Defaults
	Output string         // table or json
	Out    io.Writer
}

// Streams are the process's surroundings.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	Getenv   func(string) string
	Progress bool // Err is a terminal: long work may draw a progress bar
}

// Main runs one command line, without the program's name, and answers the exit
// status. It ends when ctx does.
func Main(ctx context.Context, args []string, s Streams, p Programs) int {
	a := &app{streams: s, programs: p}
	root := a.root()
	root.SetArgs(args)
	root.SetIn(s.In)
	root.SetErr(s.Err)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return a.status
	}
	fmt.Fprintln(s.Err, "bulkhead: "+explain(err))
	var usage *usageError
	var config configs.Errors
	if errors.As(err, &usage) || errors.As(err, &config) && !errors.Is(err, errManifest) {
		return ExitUsage
	}
	var node interface{ ExitStatus() int }
	if errors.As(err, &node) {
		return node.ExitStatus()
	}
	return ExitFailure
}

// explain is an error's text: one line, but for files, of which every wrong line
// is shown with its source.
func explain(err error) string {
	var es configs.Errors
	if errors.As(err, &es) && len(es) > 0 {
		text := strings.TrimRight(es.Explain(), "\n")
		if errors.Is(err, errManifest) {
			text += "\n" + errManifest.Error()
		}
		return text
	}
	return err.Error()
}

// usageError says that the command line itself is wrong.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error { return &usageError{fmt.Errorf(format, args...)} }

// app is one run of the command line.
type app struct {
	streams  Streams
	programs Programs
	status   int // exit status of a command that ended without an error

	addr, tokenFile, caFile string
	chosen                  string // the name of place; "" = no context counts
	place                   place  // the context that counts, if any
	reason                  string // why, for the audit trail
	output                  output.Format
	wide                    bool // a table has every column
	excel                   bool // csv begins with a byte order mark
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:           "bulkhead",
		Short:         "On-prem AI gateway: one sandboxed process per tenant",
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArgs,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Version:       a.programs.Version,
		PersistentPreRun: func(*cobra.Command, []string) {
			if a.output == output.FormatWide {
				a.output, a.wide = output.FormatTable, true
			}
		},
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usagef("%w (see %s --help)", err, cmd.CommandPath())
	})
	f := root.PersistentFlags()
	f.StringVar(&a.addr, "addr", "", "admin addresses, comma-separated, tried in turn (default: $BULKHEAD_ADDR, the context, "+client.DefaultAddr+")")
	f.StringVar(&a.tokenFile, "token-file", "", "file with the admin token, mode 0600 (default: $BULKHEAD_TOKEN itself, $BULKHEAD_TOKEN_FILE, the context's)")
	f.StringVar(&a.caFile, "ca-file", "", "PEM certificates to trust for https addresses (default: $BULKHEAD_CA_FILE, the context's, the system's)")
	f.StringVar(&a.reason, "reason", "", "why, for the audit trail; some commands want it")
	f.VarP(&a.output, "output", "o", "table, wide (a table with every column), json, yaml or csv; of statements also html and focus")
	f.BoolVar(&a.excel, "excel", false, "with -o csv: begin with the mark by which Excel knows UTF-8")
	root.AddCommand(
		a.serverCommand(), a.devCommand(), a.doctorCommand(), a.versionCommand(), a.spawnerCommand(),
		a.applyCommand(), a.getCommand(), a.deleteCommand(), a.topCommand(), a.upgradeCommand(), a.manCommand(),
		a.keyCommand(), a.tenantCommand(), a.usageCommand(), a.limitsCommand(), a.logsCommand(), a.pluginCommand(), a.clusterCommand(),
		a.loginCommand(), a.logoutCommand(), a.whoamiCommand(), a.consoleCommand(), a.overviewCommand(), a.grantCommand(), a.auditCommand(), a.gpuCommand(), a.weightsCommand(),
		a.importCommand(), a.providerCommand(), a.reconcileCommand(), a.statementCommand(), a.receiptCommand(), a.alertsCommand(), a.pricesCommand(),
		a.instructionsCommand(), a.explainCommand(), a.schemaCommand(), a.contextCommand(),
	)
	root.SetOut(a.streams.Out) // the completion commands keep the writer that they find
	root.InitDefaultCompletionCmd()
	if c, _, err := root.Find([]string{"completion"}); err == nil { // cobra's own prints help for an unknown shell, and succeeds
		root.RemoveCommand(c)
		root.AddCommand(group(c.Use, c.Short, c.Commands()...))
	}
	a.addCompletions(root)
	addExamples(root)
	return root
}

// group is a command that only holds others.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: noArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		var names []string
		for _, c := range commands {
			names = append(names, c.Name())
		}
		return usagef("%s: say which: %s", cmd.CommandPath(), strings.Join(names, ", "))
	}}
	c.AddCommand(commands...)
	return c
}

// noArgs words cobra's "unknown command" as wrong usage.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 && cmd.Flags().Lookup("tenant") != nil {
		return usagef("%s takes no %q; did you mean --tenant %s?", cmd.CommandPath(), args[0], args[0])
	}
	if len(args) > 0 && cmd.Flags().Lookup("file") != nil {
		return usagef("%s takes no %q; did you mean -f %s?", cmd.CommandPath(), args[0], args[0])
	}
	if len(args) > 0 {
		cmd.SuggestionsMinimumDistance = 2
		hint := fmt.Sprintf("see %s --help", cmd.CommandPath())
		if like := cmd.SuggestionsFor(args[0]); len(like) > 0 {
			hint = "did you mean " + strings.Join(like, " or ") + "?"
		}
		return usagef("unknown command %q for %q (%s)", args[0], cmd.CommandPath(), hint)
	}
	return nil
}

// exactArgs wants one argument per name.
func exactArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != len(names) {
			return usagef("%s: want %s", cmd.CommandPath(), strings.Join(names, " "))
		}
		return nil
	}
}

// required refuses an invocation without the flags: cobra's own check is no
// usage error.
func required(cmd *cobra.Command, flags ...string) error {
	for _, name := range flags {
		if f := cmd.Flags().Lookup(name); f.Value.String() == "" {
			return usagef("%s: --%s is missing", cmd.CommandPath(), name)
		}
	}
	return nil
}
