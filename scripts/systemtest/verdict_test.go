package systemtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// report prints what was done and how long tenants were away.
func (c *campaign) report() {
	fmt.Printf("cluster: faults: %v; nodes that ended by themselves and were started again: %d\n", c.hits, c.exits)
	names := []string{}
	var all []time.Duration
	for name, gaps := range c.outages {
		names, all = append(names, name), append(all, gaps...)
	}
	slices.Sort(names)
	fmt.Println("cluster: longest time without an answer, over all tenants, clients on the other nodes (the aim is 6 s):")
	for _, name := range append(names, "all") {
		gaps := c.outages[name]
		if name == "all" {
			gaps = all
		}
		slices.Sort(gaps)
		fmt.Printf("  %-16s p50 %6.2f s  max %6.2f s  (%d)\n", name, quantile(gaps, 0.5)/1000, quantile(gaps, 1)/1000, len(gaps))
	}
	fmt.Printf("cluster: requests: %v; admins: %d acts on %d keys, outcome unknown: %v\n", c.traffic.counts, len(c.admins.ops), c.admins.keys(), c.admins.failed)
}

// verify holds against each other what everybody saw.
func (c *campaign) verify() error {
	if err := c.settle(settledLag); err != nil {
		return fmt.Errorf("the cluster is not whole at the end: %w", err)
	}
	if err := c.wake(); err != nil {
		return err
	}
	calls, err := readCalls(c.upstreamBook(), c.hostNames())
	if err != nil {
		return err
	}
	var problems []error
	whole, sums := 0, map[string]sums{}
	for _, p := range c.plans {
		log, err := records(c.cli, p.name)
		if err != nil {
			return err
		}
		sums[p.name] = sumUp(log)
		answers := c.traffic.of(p.name)
		for _, a := range answers {
			if a.Complete && a.Status == 200 {
				whole++
			}
		}
		problems = append(problems, checkBill(p.name, terms{Durable: p.durable(), Tokens: p.tokens}, answers, calls[p.name], log)...)
		problems = append(problems, checkFencing(calls[p.name], log)...)
	}
	if whole == 0 {
		problems = append(problems, errors.New("no client got an answer: the campaign proves nothing"))
	}
	problems = append(problems, checkKeys(c.admins.ops, time.Minute)...)
	for _, m := range c.nodes {
		if err := checkLedger(m.cli, c.plans, sums); err != nil {
			problems = append(problems, fmt.Errorf("ledger of %s: %w", m.id, err))
		}
	}
	problems = append(problems, c.checkDigests())
	if err := few(problems); err != nil {
		return err
	}
	fmt.Printf("cluster: %d answers held whole by clients are each on the bill once, and the upstream's record agrees; no call of an old epoch; limits exact; %d keys linearizable; three nodes, one state\n",
		whole, c.admins.keys())
	return nil
}

// of are a tenant's answers.
func (t *traffic) of(tenant string) (out []answer) {
	for _, a := range t.answers {
		if a.Tenant == tenant {
			out = append(out, a)
		}
	}
	return out
}

// wake asks once for every tenant: its worker resolves what the last fault left
// open.
func (c *campaign) wake() error {
	client := newHTTPClient()
	defer client.CloseIdleConnections()
	for _, p := range c.plans {
		if err := within(time.Minute, func() error {
			switch status := c.traffic.ask(client, shuffled(c.nodes)[0], p, false, false); status {
			case 200, 429:
				return nil
			default:
				return fmt.Errorf("tenant %s is not served at the end: status %d", p.name, status)
			}
		}); err != nil {
			return err
		}
	}
	return nil
}

func (c *campaign) hostNames() map[string]string {
	names := map[string]string{}
	for _, m := range c.nodes {
		names[m.ip] = m.at.Host
	}
	return names
}

// checkDigests: at one index, the three nodes have one state.
func (c *campaign) checkDigests() error {
	return within(time.Minute, func() error {
		type state struct {
			Index  uint64
			Digest string
		}
		var first state
		for i, m := range c.nodes {
			var s state
			resp, err := m.request(http.MethodGet, m.admin()+"/admin/v1/status?digest=true", m.token, "")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
				return err
			}
			if s.Digest == "" {
				return fmt.Errorf("%s names no digest of its state", m.id)
			}
			if i == 0 {
				first = s
			}
			if s.Index != first.Index {
				return fmt.Errorf("no moment at which all are at one index: %s at %d, %s at %d", c.nodes[0].id, first.Index, m.id, s.Index)
			}
			if s.Digest != first.Digest {
				return fmt.Errorf("at index %d %s and %s differ in their state", s.Index, c.nodes[0].id, m.id)
			}
		}
		return nil
	})
}
