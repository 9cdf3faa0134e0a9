package launchcheck

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// The request log and the ledger are updated shortly after a request, so the checks poll them.
const (
	usageRecordWaitTimeout = 20 * time.Second
	pollInterval           = 200 * time.Millisecond
)

// errRequestNotYetRecorded means that a record is missing, but may still arrive.
var errRequestNotYetRecorded = errors.New("not recorded")

// pollUntilRecorded calls attempt until it returns something other than errRequestNotYetRecorded, or usageRecordWaitTimeout has passed.
func pollUntilRecorded(ctx context.Context, attempt func() error) error {
	timeout := time.After(usageRecordWaitTimeout)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := attempt()
		if !errors.Is(err, errRequestNotYetRecorded) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout:
			return fmt.Errorf("%w after %s", err, usageRecordWaitTimeout)
		case <-tick.C:
		}
	}
}

// checkLogRecord verifies that the successful test request is in the request log exactly once, with the right
// project, environment, account and tags.
func (c *Checker) checkLogRecord(ctx context.Context, tr *environmentTestRun) {
	const check = "log record"
	id := tr.servedResponse.RequestID
	if id == "" {
		c.addFinding(tr.team, tr.name, check, Skipped, "no request was served")
		return
	}
	var line wire.LogLine
	err := pollUntilRecorded(ctx, func() error {
		lines, err := c.fetchLogLines(ctx, tr)
		switch {
		case err != nil:
			return err
		case len(lines) == 0:
			return fmt.Errorf("%w: request %s in the log of %s", errRequestNotYetRecorded, id, tr.name)
		case len(lines) > 1:
			return fmt.Errorf("request %s appears %d times in the log of %s", id, len(lines), tr.name)
		}
		line = lines[0]
		return nil
	})
	if err != nil {
		c.addFinding(tr.team, tr.name, check, Failed, err.Error())
		return
	}

	hasDetails := line.KeyID != ""
	keyProblem := ""
	if hasDetails {
		keyProblem = describeMismatch("key", string(line.KeyID), string(tr.key.ID))
	}
	c.addPassOrFailFinding(tr.team, tr.name, check, fmt.Sprintf("request %s is in the log of %s", line.RequestID, tr.name),
		describeMismatch("project", line.Project, tr.team.Project),
		describeMismatch("environment", line.Env, tr.name),
		describeMismatch("service account", line.Account, tr.account),
		keyProblem,
		describeMismatch("status", strconv.Itoa(line.Status), "200"),
	)
	if !hasDetails {
		c.addFinding(tr.team, tr.name, "tags present", Skipped, "only the tenant's owner or a user with a grant may read the tags")
		return
	}
	c.checkCostAttributionTagsLogged(tr, &line)
}

// readLog returns the lines of a test request in the tenant's request log.
func (c *Checker) readLog(ctx context.Context, tr *environmentTestRun, id bulkhead.RequestID) ([]wire.LogLine, error) {
	var lines []wire.LogLine
	query := wire.LogsQuery{Tenant: string(tr.team.Tenant), Request: string(id), Env: tr.name}
	err := c.cfg.Admin.Logs(ctx, query, func(r io.Reader) error {
		lines = nil
		for in := json.NewDecoder(r); in.More(); {
			var line wire.LogLine
			if err := in.Decode(&line); err != nil {
				return fmt.Errorf("read log: %w", err)
			}
			lines = append(lines, line)
		}
		return nil
	})
	return lines, err
}

// loggedProviderError returns a sentence with the provider's message for a failed test request, if the response says that
// only the request log has it. It returns "" if the caller may not read that log.
func (c *Checker) loggedProviderError(ctx context.Context, tr *environmentTestRun, resp Response) string {
	if !strings.Contains(resp.Message, "--request "+string(resp.RequestID)) {
		return ""
	}
	var message string
	err := pollUntilRecorded(ctx, func() error {
		lines, err := c.readLog(ctx, tr, resp.RequestID)
		if err != nil || len(lines) == 0 {
			return cmp.Or(err, errRequestNotYetRecorded)
		}
		message = lines[0].ProviderError
		return nil
	})
	if err != nil {
		return ""
	}
	return fmt.Sprintf(" The provider responded: %q.", message)
}

// fetchLogLines returns the log lines of the successful test request. If the caller may not read the tenant's log,
// it falls back to the platform's request metadata, which has no keys or tags.
func (c *Checker) fetchLogLines(ctx context.Context, tr *environmentTestRun) ([]wire.LogLine, error) {
	var lines []wire.LogLine
	var logErr error
	if !c.isLogAccessDenied {
		lines, logErr = c.readLog(ctx, tr, tr.servedResponse.RequestID)
		if p, ok := errors.AsType[*client.Problem](logErr); !ok || p.Status != http.StatusForbidden {
			return lines, logErr
		}
	}

	list, err := c.cfg.Admin.ListRequests(ctx, wire.RequestsQuery{Request: string(tr.servedResponse.RequestID)})
	if err != nil {
		return nil, errors.Join(logErr, err)
	}
	c.isLogAccessDenied = true
	for _, r := range list.Requests {
		lines = append(lines, wire.LogLine{RequestID: r.RequestID, Project: r.Project, Env: r.Env, Account: r.Account, Status: r.Status})
	}
	return lines, nil
}

// checkCostAttributionTagsLogged verifies that the request can be attributed to an owner, a cost center and a service. It
// checks the feature tag only if the environment logs full records.
func (c *Checker) checkCostAttributionTagsLogged(tr *environmentTestRun, line *wire.LogLine) {
	tags := map[string]string{
		manifest.TagOwner:      line.KeyOwner,
		manifest.TagCostCenter: cmp.Or(c.project(tr.team).CostCenter, c.tenant(tr.team).CostCenter),
		manifest.TagService:    line.Account,
	}
	var missing []string
	for tag, value := range tags {
		if value == "" {
			missing = append(missing, tag)
		}
	}
	slices.Sort(missing)

	featureProblem := ""
	if tr.settings.Log == manifest.LogFull {
		featureProblem = describeMismatch("feature", line.Feature, launchCheckName)
	}
	c.addPassOrFailFinding(tr.team, tr.name, "tags present", "owner, cost center and service are known",
		formatProblemList("missing", missing), featureProblem)
}

// usageRow holds the fields of a usage report row that checkUsageWasBilled examines.
type usageRow struct {
	Project      string `json:"project"`
	Env          string `json:"env"`
	Account      string `json:"service_account"`
	Key          string `json:"key"`
	Served       int64  `json:"served"`
	RefusedLimit int64  `json:"refused_limit"`
	Cost         string `json:"cost"`
}

// checkUsageWasBilled verifies that the test requests of tr are in the ledger, under the team's project only, with
// the cost that the response header reported.
func (c *Checker) checkUsageWasBilled(ctx context.Context, tr *environmentTestRun) {
	const check = "cost recorded"
	if tr.servedResponse.Status != http.StatusOK {
		c.addFinding(tr.team, tr.name, check, Skipped, "no request was served")
		return
	}
	var wantRejected int64
	if tr.rejectedResponse.Status == http.StatusTooManyRequests {
		wantRejected = 1
	}

	var rows []usageRow
	err := pollUntilRecorded(ctx, func() (err error) {
		rows, err = c.fetchUsageRows(ctx, tr)
		if err != nil {
			return err
		}
		var served, rejected int64
		for _, r := range rows {
			served += r.Served
			rejected += r.RefusedLimit
		}
		if served+rejected < 1+wantRejected {
			return fmt.Errorf("%w: the ledger has %d served and %d rejected requests for the key", errRequestNotYetRecorded,
				served, rejected)
		}
		return nil
	})
	if err == nil && len(rows) != 1 {
		err = fmt.Errorf("the key's requests are in %d ledger rows, expected one", len(rows))
	}
	if err != nil {
		c.addFinding(tr.team, tr.name, check, Failed, err.Error())
		return
	}

	row := rows[0]
	c.addPassOrFailFinding(tr.team, tr.name, check, "on project "+tr.team.Project+", cost "+cmp.Or(tr.servedResponse.Cost, "not reported"),
		describeMismatch("project", row.Project, tr.team.Project),
		describeMismatch("environment", row.Env, tr.name),
		describeMismatch("service account", row.Account, tr.account),
		describeMismatch("served", fmt.Sprint(row.Served), "1"),
		describeMismatch("rejected by limit", fmt.Sprint(row.RefusedLimit), fmt.Sprint(wantRejected)),
		costMismatch(row.Cost, tr.servedResponse.Cost),
	)
}

// fetchUsageRows returns the usage that the ledger has recorded for the temporary API key of tr.
func (c *Checker) fetchUsageRows(ctx context.Context, tr *environmentTestRun) ([]usageRow, error) {
	report, err := c.cfg.Admin.UsageReport(ctx, wire.UsageQuery{
		UsageFilter: wire.UsageFilter{Tenant: string(tr.team.Tenant)},
		By:          "project,env,service_account,key",
	})
	if err != nil {
		return nil, err
	}
	var rows []usageRow
	for _, raw := range report {
		var row usageRow
		if err := json.Unmarshal(raw, &row); err != nil {
			return nil, fmt.Errorf("read usage: %w", err)
		}
		if row.Key == string(tr.key.ID) {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// costMismatch describes a difference between the cost in the ledger and the cost in the response header.
// It returns "" if they are equal or the response had no cost.
func costMismatch(recorded, reported string) string {
	a, recordedOK := new(big.Rat).SetString(cmp.Or(recorded, "0"))
	b, reportedOK := new(big.Rat).SetString(cmp.Or(reported, recorded, "0"))
	if recordedOK && reportedOK && a.Cmp(b) == 0 {
		return ""
	}
	return fmt.Sprintf("the client was told a cost of %q, but the ledger has %q", reported, recorded)
}
