package testbed

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// CLI runs bulkhead commands against an admin API.
type CLI struct {
	Program  string   // path of the bulkhead program
	AdminURL string   // one or more comma-separated base URLs, which the CLI tries in order
	Token    string   // admin token
	Env      []string // additional NAME=value entries for the environment

	// Command creates each command. If it is nil, exec.Command is used.
	Command func(program string, args ...string) *exec.Cmd
}

// CommandResult is the outcome of a command that ran to completion.
type CommandResult struct {
	Stdout, Stderr string
	ExitCode       int
}

// Exec runs a command with the given standard input. A non-zero exit status is not an error.
func (c CLI) Exec(stdin string, args ...string) (CommandResult, error) {
	command := c.Command
	if command == nil {
		command = exec.Command
	}
	var stdout, stderr bytes.Buffer
	cmd := command(c.Program, args...)
	cmd.Env = slices.Concat(os.Environ(), []string{"BULKHEAD_ADDR=" + c.AdminURL, "BULKHEAD_TOKEN=" + c.Token}, c.Env)
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr

	var exitErr *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exitErr) {
		return CommandResult{}, fmt.Errorf("bulkhead %s: %w", strings.Join(args, " "), err)
	}
	return CommandResult{Stdout: stdout.String(), Stderr: stderr.String(), ExitCode: cmd.ProcessState.ExitCode()}, nil
}

// Run runs a command and returns its standard output. A non-zero exit status is an error.
func (c CLI) Run(stdin string, args ...string) (string, error) {
	result, err := c.Exec(stdin, args...)
	if err != nil {
		return "", err
	}
	if result.ExitCode != 0 {
		return "", fmt.Errorf("bulkhead %s: exit status %d: %s",
			strings.Join(args, " "), result.ExitCode, strings.TrimSpace(result.Stdout+result.Stderr))
	}
	return result.Stdout, nil
}

// RunJSON runs a command with `-o json` and decodes its output into v.
func (c CLI) RunJSON(v any, args ...string) error {
	out, err := c.Run("", slices.Concat(args, []string{"-o", "json"})...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(out), v); err != nil {
		return fmt.Errorf("bulkhead %s: %w in %q", strings.Join(args, " "), err, out)
	}
	return nil
}

// Apply applies YAML manifests.
func (c CLI) Apply(manifests string) error {
	_, err := c.Run(manifests, "apply", "-f", "-")
	return err
}

// APIKey is a newly created API key: its public ID and its secret.
type APIKey struct{ ID, Key string }

// CreateKey creates an API key for the service account that Tenant.Manifests defines.
func (c CLI) CreateKey(tenant, env string, flags ...string) (APIKey, error) {
	args := []string{"key", "create", "--tenant", tenant, "--project", Project, "--env", env, "--service-account", ServiceAccount}
	var key APIKey
	err := c.RunJSON(&key, append(args, flags...)...)
	return key, err
}

// UsageRow is one row of `bulkhead usage report`.
type UsageRow struct {
	Tenant, Project, Env, Key, Model string

	Requests      int64
	Served        int64
	Failed        int64
	TimedOut      int64 `json:"timed_out"`
	Cancelled     int64
	RefusedLimit  int64 `json:"refused_limit"`
	RefusedPolicy int64 `json:"refused_policy"`
	InputTokens   int64 `json:"input_tokens"`
	OutputTokens  int64 `json:"output_tokens"`
	Cost          string
	Unknown       int64  // requests whose upstream outcome is unknown
	UnknownCost   string `json:"unknown_cost"` // upper bound for the cost of those requests
	Unpriced      int64
}

// UsageReport returns the usage report grouped by the comma-separated dimensions in groupBy.
func (c CLI) UsageReport(groupBy string, flags ...string) ([]UsageRow, error) {
	var rows []UsageRow
	err := c.RunJSON(&rows, append([]string{"usage", "report", "--by", groupBy}, flags...)...)
	return rows, err
}

// LogRecord is one line of `bulkhead logs -o json`.
type LogRecord struct {
	RequestID    string `json:"request_id"`
	Tenant       string
	Project      string
	Env          string
	Account      string `json:"service_account"`
	KeyID        string `json:"key_id"`
	KeyOwner     string `json:"key_owner"`
	User         string
	Feature      string
	Model        string
	Provider     string
	Status       int
	Outcome      string
	Code         string
	Attempts     int
	Epoch        uint64 // identifies the run of the tenant's worker that logged the request
	InputTokens  int64  `json:"input_tokens"`
	OutputTokens int64  `json:"output_tokens"`
	Cost         string
}

// RequestLog returns the records of a tenant's request log that flags select.
func (c CLI) RequestLog(tenant string, flags ...string) ([]LogRecord, error) {
	out, err := c.Run("", append([]string{"logs", "--tenant", tenant, "-o", "json"}, flags...)...)
	if err != nil {
		return nil, err
	}
	return parseRequestLog(out)
}

func parseRequestLog(text string) ([]LogRecord, error) {
	records := []LogRecord{}
	for line := range strings.Lines(text) {
		var record LogRecord
		if err := json.Unmarshal([]byte(line), &record); err != nil {
			return nil, fmt.Errorf("request log line %q: %w", line, err)
		}
		records = append(records, record)
	}
	return records, nil
}

// ClusterStatus returns the output of `bulkhead cluster status`.
func (c CLI) ClusterStatus() (ClusterStatus, error) {
	var status ClusterStatus
	err := c.RunJSON(&status, "cluster", "status")
	return status, err
}

// ClusterStatus holds the fields of `bulkhead cluster status -o json` that tests use.
type ClusterStatus struct {
	Leader           string
	Level            uint32
	FailureTolerance int `json:"failure_tolerance"`
	UnderReplicated  int `json:"under_replicated"`
	Unassigned       []json.RawMessage
	Nodes            []struct {
		ID                     string
		Voter, Alive, Draining bool
		Missing                []string
		Tenants                int
		ReplicaLag             int64 `json:"replica_lag"`
	}
}

// LiveVoters returns the IDs of the nodes that are alive and have a vote.
func (s ClusterStatus) LiveVoters() []string {
	var ids []string
	for _, node := range s.Nodes {
		if node.Voter && node.Alive {
			ids = append(ids, node.ID)
		}
	}
	return ids
}
