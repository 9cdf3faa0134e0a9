package state

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// CommitResult tells how much of a tenant's usage has been committed for billing after a CommitReceipts command.
type CommitResult struct {
	AppliedSeq uint64 // sequence number of the last committed journal record
	TreeSize   uint64 // number of committed receipts
	TreeRoot   []byte // RFC 6962 root of the committed receipts; nil if there are none
}

// commitReceipts adds a batch of usage receipts to the tenant's ledger (its billed usage) exactly once. The
// batch must be signed with the key of the tenant's current epoch, start where the ledger ends, and produce
// the Merkle root that it claims. A batch that is already committed changes nothing and returns the ledger's
// position.
//
// Workers are not trusted. The whole batch is rejected if it names another tenant's key, or a key
// with the wrong project, environment or account.
func (t *tx) commitReceipts(cmd *command.CommitReceipts) (result CommitResult, err error) {
	old, ok := t.tenants.get(string(cmd.Tenant))
	if !ok {
		return result, bulkhead.CodeTenantNotFound.Errorf("Tenant %s was not found.", quoteTruncated(string(cmd.Tenant)))
	}
	if old.Epoch == 0 || len(old.PublicKey) != ed25519.PublicKeySize {
		return result, bulkhead.NewError(bulkhead.CodeStaleEpoch, "The tenant has no epoch, so the signature cannot be verified.")
	}
	batch, err := receipt.VerifyBatch(cmd.Batch, old.PublicKey)
	if err != nil {
		return result, invalidBatchError(err)
	}
	if batch.Tenant != cmd.Tenant {
		return result, invalidBatchError(fmt.Errorf("batch of tenant %s", batch.Tenant))
	}
	if batch.Epoch != old.Epoch {
		return result, bulkhead.NewError(bulkhead.CodeStaleEpoch, "The receipts do not belong to the tenant's current epoch.")
	}
	if batch.To <= old.AppliedSeq {
		return old.committedUsagePosition(), nil
	}
	if batch.From != old.AppliedSeq+1 {
		return result, bulkhead.NewError(bulkhead.CodeReceiptsOutOfOrder,
			fmt.Sprintf("The ledger continues at record %d; the batch begins at %d.", old.AppliedSeq+1, batch.From))
	}
	rec := *old
	if err := rec.advanceCommittedUsage(batch); err != nil {
		return result, err
	}
	if err := t.addUsage(batch, &rec); err != nil {
		return result, err
	}
	t.tenants = t.tenants.put(string(cmd.Tenant), &rec)
	return rec.committedUsagePosition(), nil
}

// committedUsagePosition returns how far the tenant's usage has been committed: the last journal record, and the
// size and root of the Merkle tree of its receipts.
func (t *tenant) committedUsagePosition() CommitResult {
	return CommitResult{AppliedSeq: t.AppliedSeq, TreeSize: t.TreeSize, TreeRoot: slices.Clone(t.TreeRoot)}
}

// advanceCommittedUsage records that the tenant's usage is committed up to the end of the batch, and adds the batch's
// receipts to the tenant's Merkle tree.
func (t *tenant) advanceCommittedUsage(batch *receipt.Batch) error {
	var f receipt.Frontier
	if err := f.UnmarshalBinary(t.Frontier); err != nil {
		return fmt.Errorf("tree of tenant %s: %w", batch.Tenant, err) // the state is corrupt, so the node must stop
	}
	if !batch.Extends(&f) {
		return invalidBatchError(fmt.Errorf("the tree of %d receipts has a different root", batch.TreeSize))
	}
	frontier, err := f.MarshalBinary()
	if err != nil {
		return fmt.Errorf("tree of tenant %s: %w", batch.Tenant, err)
	}
	t.AppliedSeq = batch.To
	t.TreeSize, t.Frontier = batch.TreeSize, frontier
	if batch.TreeSize > 0 {
		t.TreeRoot = slices.Clone(batch.Root[:])
	}
	return nil
}

// addUsage adds the sums of a batch to the tenant's usage rows. It writes each row to the
// tree only once.
func (t *tx) addUsage(batch *receipt.Batch, rec *tenant) error {
	var fresh tree[*UsageRow] // rows changed by this batch; modified in place until they are stored
	var uses tree[*keyStats]  // key statistics changed by this batch
	for i := range batch.Sums {
		s := &batch.Sums[i]
		row := &UsageRow{Tenant: string(batch.Tenant), Dimensions: s.Dimensions}
		known, err := t.checkUsageRowAPIKey(row)
		if err != nil {
			return invalidBatchError(err)
		}
		if !known {
			row.Project, row.Env = "", ""
			row.Account, row.Key = "", ""
		} else if _, ok := t.keys.get(row.Key); ok && row.Profile == "" {
			uses = t.addKeyStats(uses, s)
		}
		t.fillUsageDimensionsFromState(row)
		if err := rec.addCurrency(row.Currency); err != nil {
			return invalidBatchError(err)
		}
		sum := t.findUsageRow(fresh, row)
		if sum == nil && !rec.countNewUsageRow(t.nowMillis) {
			row.Dimensions = receipt.Dimensions{
				Model:    OtherName,
				Day:      max(row.Day, dateOf(t.nowMillis-maxUsageBackdatingMillis)),
				Currency: row.Currency,
			}
			row.Hosting = ""
			sum = t.findUsageRow(fresh, row)
		}
		if sum == nil {
			sum = row
		}
		sum.Add(&s.Totals)
		fresh = fresh.put(sum.key(), sum)
	}
	fresh.scan("", func(key string, row *UsageRow) bool {
		t.usage = t.usage.put(key, row.pack())
		return true
	})
	uses.scan("", func(key string, u *keyStats) bool {
		t.keyStats = t.keyStats.put(key, u)
		return true
	})
	return nil
}

// findUsageRow returns the row with the same dimensions as row, from fresh (the rows that the current batch
// has changed) or else from the state. It returns nil if there is none.
func (t *tx) findUsageRow(fresh tree[*UsageRow], row *UsageRow) *UsageRow {
	key := row.key()
	if sum, ok := fresh.get(key); ok {
		return sum
	}
	if p, ok := t.usage.get(key); ok {
		return new(UsageRow).unpack(key, p)
	}
	return nil
}

// These limits bound the memory that a compromised worker can consume on every node.
const (
	// maximum number of new usage rows per tenant and UTC day; further usage is merged into catch-all rows
	// whose model is OtherName
	maxUsageRowsPerDay = 16384
	maxCurrencies      = 16 // maximum number of currencies per tenant
	// maximum age, in milliseconds, of the date of usage that exceeds the daily limit of new rows; older dates
	// are moved up to that age, so that invented dates cannot create unlimited rows
	maxUsageBackdatingMillis = 62 * dayMillis
)

// countNewUsageRow counts a new usage row and reports whether it is within the tenant's daily limit.
func (t *tenant) countNewUsageRow(now int64) bool {
	if today := now / dayMillis; today != t.RowsDay {
		t.RowsDay, t.Rows = today, 0
	}
	t.Rows++
	return t.Rows <= maxUsageRowsPerDay
}

// atCardinalityLimit reports whether the tenant has reached its limit of new usage rows on the day
// of now.
func (t *tenant) atCardinalityLimit(now int64) bool {
	return t.Rows >= maxUsageRowsPerDay && t.RowsDay == now/dayMillis
}

// addCurrency records that the tenant has usage in a currency. It returns an error beyond
// maxCurrencies.
func (t *tenant) addCurrency(name string) error {
	if name == "" || slices.Contains(t.Currencies, name) {
		return nil
	}
	if len(t.Currencies) == maxCurrencies {
		return fmt.Errorf("usage in more than %d currencies", maxCurrencies)
	}
	t.Currencies = append(slices.Clip(t.Currencies), name)
	return nil
}

// checkUsageRowAPIKey reports whether the API key that a usage row names exists. It returns an error if the
// key belongs to another tenant, project, environment or account, so that a worker can neither charge others
// nor invent names.
//
// A key can be unknown because it was created after a backup that has since been restored. The
// caller attributes its usage to the tenant without a key, because a rejection would block the
// tenant's ledger forever. Signed-in users have no stored key; for them, known means that their
// service account exists.
func (t *tx) checkUsageRowAPIKey(r *UsageRow) (known bool, err error) {
	if r.Key == "" {
		if r.Project != "" || r.Env != "" || r.Account != "" {
			return false, errors.New("a project without a key")
		}
		return true, nil
	}
	if strings.HasPrefix(r.Key, bulkhead.UserIDPrefix) {
		_, err := t.serviceAccountOf(&command.Key{Tenant: bulkhead.TenantID(r.Tenant), Project: r.Project, Env: r.Env, Account: r.Account})
		return err == nil && isPrintableASCII(r.Key, maxIDLen), nil
	}
	k, ok := t.keys.get(r.Key)
	switch {
	case !ok:
		return false, nil
	case string(k.Tenant) != r.Tenant:
		return false, fmt.Errorf("key %s belongs to another tenant", r.Key)
	case r.Project != k.Project || r.Env != k.Env || r.Account != k.Account:
		return false, fmt.Errorf("key %s belongs to another project, environment or account", r.Key)
	}
	return true, nil
}

func invalidBatchError(err error) error {
	return bulkhead.NewError(bulkhead.CodeReceiptsInvalid, "The receipts failed verification.").WithCause(err)
}
