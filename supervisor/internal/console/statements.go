package console

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
	"golang.org/x/mod/sumdb/note"
)

// verifiedBillingStatement is a monthly billing statement whose signature and sums have been checked.
type verifiedBillingStatement struct {
	Statement any    // an archive.Statement as decoded JSON
	Key       string // the public key that verified the statement's signature
}

// Statement returns the verified billing statement for the month in the URL parameter "month".
func (a templateAPI) Statement() (*verifiedBillingStatement, error) {
	signed, err := a.page.fetchStatement()
	if err != nil {
		return nil, err
	}
	return a.page.verifyStatement(signed)
}

// downloadStatement sends the signed billing statement for the month in the URL parameter "month" as a file.
func (p *pageContext) downloadStatement() error {
	signed, err := p.fetchStatement()
	if err != nil {
		return err
	}
	p.w.Header().Set("Content-Disposition", "attachment; filename="+p.Tenant+"-"+p.Param("month")+".note")
	writeResponse(p.w, p.r, http.StatusOK, "text/plain", []byte(signed))
	return nil
}

// verifyPastedBillingStatement verifies the statement in the form. Browsers submit text with CRLF line endings and
// Param trims the final newline, so it first restores the signed bytes.
func verifyPastedBillingStatement(p *pageContext) (any, error) {
	return p.verifyStatement(strings.ReplaceAll(p.Param("note"), "\r\n", "\n") + "\n")
}

// fetchStatement returns the selected tenant's signed billing statement for the month in the URL parameter
// "month".
func (p *pageContext) fetchStatement() (string, error) {
	month := p.Param("month")
	if _, err := time.Parse("2006-01", month); err != nil || p.Tenant == "" {
		return "", userError(http.StatusBadRequest, "Select a tenant and a month such as 2026-11.")
	}
	statement, err := p.client().Statement(p.ctx(), p.Tenant, month)
	return statement.Note, err
}

// verifyStatement checks the signature and the sums of a signed statement with the cluster's key.
func (p *pageContext) verifyStatement(signed string) (*verifiedBillingStatement, error) {
	key, err := p.client().AuditKey(p.ctx())
	if err != nil {
		return nil, err
	}
	verifier, err := note.NewVerifier(key.Key)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's key: %w", err)
	}

	statement, err := archive.VerifyStatement([]byte(signed), verifier)
	if err != nil {
		return nil, userError(http.StatusUnprocessableEntity, "The statement is not valid: %v.", err)
	}
	decoded, err := asJSON(statement, nil)
	return &verifiedBillingStatement{Statement: decoded, Key: key.Key}, err
}
