package demo

import (
	"fmt"
	"io"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// tourFormat lists what to look at. Its arguments are the path of dev.env, that of the program, and the closed month.
const tourFormat = `
Open the console, or try these commands in another shell:

  . %[1]s
  # Who spends what, on which model
  %[2]s usage --month --by tenant,model
  # The alerts: an agent of the tenant research is in a loop, and its budget has stopped it
  %[2]s alerts
  %[2]s limits --tenant research
  # A signed monthly statement, verified offline
  %[2]s statement show %[3]s --tenant engineering -f engineering.statement
  %[2]s statement verify engineering.statement --key "$(%[2]s audit key)"
  # Personal data that was masked before it reached the provider
  %[2]s logs --tenant support --since 24h --by found
  # Live request rates, spending and limits
  %[2]s top
  # A request of your own
  curl -s $BULKHEAD_URL/v1/chat/completions -H "Authorization: Bearer $SUPPORT_CHATBOT_KEY" ` +
	`-H 'Content-Type: application/json' -d '{"model":"chat-small","messages":[{"role":"user","content":"hello"}]}'

`

// PrintTour prints the commands that show the demo's data. envFile and program must be quoted for a shell.
func PrintTour(out io.Writer, view *state.View, envFile, program string) {
	now := time.Now().In(ledger.TimeZone(view, "engineering"))
	fmt.Fprintf(out, tourFormat, envFile, program, firstDay(now).Format("2006-01"))
}
