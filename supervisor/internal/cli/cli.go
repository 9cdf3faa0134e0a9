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

// Programs holds the functions behind commands such as "server" and "doctor", which the main package supplies. Each
// function blocks until it has finished; Main prints its error.
type Programs struct {
	Version string
	Server  func(ctx context.Context, cfg configs.Server) error
	Dev     func(ctx context.Context, opts DevOptions) error
	Doctor  func(ctx context.Context, opts DoctorOptions) error
	Cluster ClusterOps
	// CheckHost returns the problems with the files, directories and addresses that cfg names on this machine.
	// With createsKey, the file cluster.key_file may be missing. If CheckHost is nil, they are not checked.
	CheckHost func(cfg configs.Server, createsKey bool) []configs.Problem
	// PrepareGPUs sets up the machine's GPUs and gives the group gid access to them.
	PrepareGPUs func(gid int, cfg configs.Server, out io.Writer) error
	// AlertRules is help text with one line per built-in alert rule.
	AlertRules string
	// Spawner runs the hidden child process that starts workers, and returns its exit status.
	Spawner func() int
}

// DevOptions are the flags of bulkhead dev.
type DevOptions struct {
	Data        string // data directory, created if necessary
	Listen      string // address of the inference API
	AdminListen string
	AllowPlain  bool      // allows HTTP without TLS on non-loopback addresses
	Demo        bool      // runs a simulated company with past usage and live traffic
	Nodes       int       // 1, or 3 for a cluster on loopback addresses
	Out         io.Writer // receives the getting-started instructions

	Getenv func(name string) string // looks up provider API keys; nil with --ignore-provider-keys
}

// DoctorOptions are the flags of bulkhead doctor.
type DoctorOptions struct {
	Config configs.Server // the node's configuration, or configs.Defaults
	Output string         // table or json
	Out    io.Writer
}

// Streams holds the standard streams and the environment of the process.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	Getenv   func(string) string
	Progress bool // Err is a terminal, so commands may draw progress bars and prompt the user
}

// Main runs the command in args, which excludes the program name, and returns the exit status.
// Canceling ctx interrupts the command.
func Main(ctx context.Context, args []string, s Streams, p Programs) int {
	a := &app{streams: s, daemonEntryPoints: p}
	root := a.rootCommand()
	root.SetArgs(args)
	root.SetIn(s.In)
	root.SetErr(s.Err)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return a.exitStatus
	}
	fmt.Fprintln(s.Err, "bulkhead: "+formatError(err))
	var usage *usageError
	var config configs.Errors
	isConfigError := errors.As(err, &config) && !errors.Is(err, errInvalidManifest)
	var invalid *configs.InvalidError
	if errors.As(err, &usage) || errors.As(err, &invalid) || isConfigError {
		return ExitUsage
	}
	var node interface{ ExitStatus() int }
	if errors.As(err, &node) {
		return node.ExitStatus()
	}
	return ExitFailure
}

// formatError returns the text to print for err. For errors in a file, it includes each offending line.
func formatError(err error) string {
	var es configs.Errors
	if errors.As(err, &es) && len(es) > 0 {
		text := strings.TrimRight(es.Explain(), "\n")
		if errors.Is(err, errInvalidManifest) {
			text += "\n" + errInvalidManifest.Error()
		}
		return text
	}
	return err.Error()
}

// usageError marks an error in the command line or the configuration, which exits with ExitUsage.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

func usageErrorf(format string, args ...any) error { return &usageError{fmt.Errorf(format, args...)} }

// app holds the global flags and the state of one invocation.
type app struct {
	streams           Streams
	daemonEntryPoints Programs
	exitStatus        int // exit status if the command returns no error

	addr, tokenFile, caFile string
	contextName             string            // name of the selected cluster in contexts.json; empty if there is none
	currentContext          clusterContext    // the context in use, set by adminAddrs
	devEnv                  map[string]string // the variables of the dev node in use, set by adminAddrs
	auditReason             string            // recorded in the audit log
	outputFlag              output.Format
	showAllColumns          bool // tables show all columns
	writeCSVBOM             bool // CSV starts with a byte order mark
}

// firstCommands are the examples of bulkhead --help.
const firstCommands = `  bulkhead dev
  bulkhead provider add openai --key-env OPENAI_API_KEY
  bulkhead tenant create search --owner owner@example.com --monthly-budget 500
  bulkhead status`

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "bulkhead",
		Short:         "Self-hosted, multi-tenant AI gateway with one sandboxed process per tenant",
		Example:       firstCommands,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArgs,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Version:       a.daemonEntryPoints.Version,
		PersistentPreRun: func(*cobra.Command, []string) {
			if a.outputFlag == output.FormatWide {
				a.outputFlag, a.showAllColumns = output.FormatTable, true
			}
		},
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetFlagErrorFunc(explainFlagError)
	f := root.PersistentFlags()
	f.StringVar(&a.addr, "addr", "",
		"comma-separated admin API addresses, tried in order (default: $BULKHEAD_ADDR, the current context, or "+client.DefaultAddr+")")
	f.StringVar(&a.tokenFile, "token-file", "",
		"file with the admin token, mode 0600 (default: $BULKHEAD_TOKEN, $BULKHEAD_TOKEN_FILE, or the current context)")
	f.StringVar(&a.caFile, "ca-file", "",
		"PEM file with trusted CA certificates (default: $BULKHEAD_CA_FILE, the current context, or the system's)")
	f.StringVar(&a.auditReason, "reason", "", "reason to record in the audit log; some commands require it")
	f.VarP(&a.outputFlag, "output", "o",
		"output format: table, wide (all columns), json, yaml or csv; statements also support html and focus")
	f.BoolVar(&a.writeCSVBOM, "excel", false, "with -o csv, write a UTF-8 BOM, which Excel needs to detect the encoding")
	root.SetOut(a.streams.Out) // The completion commands capture the writer when they are created.
	a.addCommands(root)
	a.addCompletions(root)
	addExamples(root)
	return root
}
