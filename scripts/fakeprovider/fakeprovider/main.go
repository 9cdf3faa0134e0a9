// Command fakeprovider serves the provider of package fakeprovider, without faults, on a loopback
// port and prints its URL. The billing demo uses it through two additional endpoints:
//
//   - GET /clock?day=2026-11-03 sets the date of subsequent charges.
//   - GET /invoice returns all costs in OpenAI's export format. With raised=MODEL and from=DAY, the
//     output of that model costs 20 % more from that day on.
package main

import (
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/fakeprovider"
)

func main() {
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, "fakeprovider:", err)
		os.Exit(1)
	}
}

func serve() error {
	var clock atomic.Pointer[time.Time]
	now := time.Now()
	clock.Store(&now)
	p := &fakeprovider.Provider{Name: "biller", NoFaults: true, Now: func() time.Time { return *clock.Load() }}
	mux := http.NewServeMux()
	mux.Handle("/", p)
	mux.HandleFunc("/clock", func(w http.ResponseWriter, r *http.Request) {
		day, err := time.Parse(time.DateOnly, r.FormValue("day"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		day = day.Add(12 * time.Hour)
		clock.Store(&day)
	})
	mux.HandleFunc("/invoice", func(w http.ResponseWriter, r *http.Request) {
		lines := fakeprovider.InvoiceLines(p.Charges())
		for _, l := range lines {
			if l.Meter == fakeprovider.Output && l.Model == r.FormValue("raised") && l.Day >= r.FormValue("from") {
				l.Cost.Mul(l.Cost, big.NewRat(6, 5))
			}
		}
		io.WriteString(w, fakeprovider.CostsCSV(lines))
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println("http://" + l.Addr().String())
	return http.Serve(l, mux)
}
