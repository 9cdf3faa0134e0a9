package clustertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// RunScenario runs the steps in text, one per line, and returns the error of the first step that fails.
// "#" starts a comment. "! STEP" must fail, and "! STEP -- TEXT" must fail with an error that contains
// TEXT. "within DURATION STEP" must finish in that much virtual time. A node is named by its ID or by an
// alias defined with let.
//
//	form A B C ...           start A, then add B, C, ... as voters
//	up A                     start A; an empty directory bootstraps a cluster
//	join A                   start A; an empty directory waits to be added
//	kill A / stop A          stop A abruptly / gracefully
//	wipe A                   delete the directory of the stopped node A
//	stall A                  make A's next disk write hang
//	let NAME leader          define NAME as the current leader
//	let F G followers        define F and G as the other running nodes
//	isolate A                cut all traffic to and from A
//	cut-inbound A            cut all traffic to A
//	partition A B            cut the traffic between A and B
//	oneway A B               cut the traffic from A to B
//	heal [A]                 restore all links, or those of A
//	delay DURATION           set the one-way latency
//	sleep DURATION
//	propose A [N]            propose N commands through A; each must be acknowledged
//	begin A / end            start / stop proposing continuously through A, retrying unknown outcomes
//	revoke A KEY             create a key and revoke it through A
//	add/promote/demote/remove A    change A's membership on the leader
//	transfer A               transfer the leadership away from A
//	save A FILE / restore A FILE / damage FILE    save, restore or corrupt a snapshot
//	recover A B ...          make B ... the only voters in A's directory
//	mark                     record the terms and the leader for "same"
//	expect leader [A | same | not A]     a matching leader is elected within 20 s
//	expect no leader A       A has no known leader
//	expect same term         no node's term has changed since mark
//	expect down A            A has stopped because of a failure
//	expect voters A B ...    every running voter has this configuration
//	expect revoked A KEY / expect key A KEY active
//	expect equal             all running nodes have the same state
//	expect tolerance A N     the leader A reports a failure tolerance of N
func (c *Cluster) RunScenario(ctx context.Context, text string, logf func(string, ...any)) error {
	s := &scenario{
		Cluster:         c,
		ctx:             ctx,
		logf:            logf,
		aliases:         map[string]string{},
		proposals:       newProposalLog(),
		snapshotsByName: map[string][]byte{},
	}
	defer s.endLoad()
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		if strings.TrimSpace(line) == "" {
			continue
		}
		began := time.Now()
		if err := s.runStep(line); err != nil {
			return fmt.Errorf("line %d: %s: %w", i+1, strings.TrimSpace(line), err)
		}
		logf("%8s  %s", time.Since(began).Round(time.Millisecond), strings.TrimSpace(line))
	}
	s.endLoad()
	return s.checkFinalState()
}

// scenario holds the state of one call of RunScenario.
type scenario struct {
	*Cluster
	ctx                 context.Context
	logf                func(string, ...any)
	aliases             map[string]string // node IDs by alias
	proposals           *proposalLog
	snapshotsByName     map[string][]byte // saved snapshots by name
	savedLeaderAndTerms struct {
		leader string
		terms  map[string]uint64
	}
	stopLoad func()
}

// runStep runs one line and applies its "within" and "!" prefixes.
func (s *scenario) runStep(line string) (failed error) {
	line, text, _ := strings.Cut(line, " -- ")
	words := strings.Fields(line)
	if words[0] == "within" && len(words) > 2 {
		limit, err := time.ParseDuration(words[1])
		if err != nil {
			return err
		}
		defer func(began time.Time) {
			if took := time.Since(began); failed == nil && took > limit {
				failed = fmt.Errorf("it took %s", took)
			}
		}(time.Now())
		words = words[2:]
	}
	mustFail := words[0] == "!"
	if mustFail {
		words = words[1:]
	}
	err := s.runCommand(words[0], words[1:])
	switch {
	case mustFail && err == nil:
		return errors.New("the step succeeded but should have failed")
	case mustFail && !strings.Contains(err.Error(), strings.TrimSpace(text)):
		return fmt.Errorf("the step failed with an unexpected error: %w", err)
	case mustFail:
		return nil
	}
	return err
}

// runCommand replaces the aliases in args with node IDs and runs the verb.
func (s *scenario) runCommand(verb string, args []string) error {
	if verb == "let" {
		return s.defineAliases(args)
	}
	args = slices.Clone(args)
	for i, a := range args {
		if id, ok := s.aliases[a]; ok {
			args[i] = id
		}
	}
	verbs := s.commandsByName()
	fn, ok := verbs[verb]
	if !ok {
		return fmt.Errorf("no such verb; there are %s", slices.Sorted(maps.Keys(verbs)))
	}
	if len(args) < fn.minArgs {
		return fmt.Errorf("want at least %d arguments", fn.minArgs)
	}
	return fn.run(args)
}

// scenarioCommand is one kind of scenario step.
type scenarioCommand struct {
	minArgs int // minimum number of arguments
	run     func(args []string) error
}

func (s *scenario) commandsByName() map[string]scenarioCommand {
	all := map[string]scenarioCommand{
		"form":    {1, s.formCluster},
		"up":      {1, func(a []string) error { return s.Start(a[0], false) }},
		"join":    {1, func(a []string) error { return s.Start(a[0], true) }},
		"kill":    {1, func(a []string) error { return s.Kill(a[0]) }},
		"stop":    {1, func(a []string) error { return s.Stop(a[0]) }},
		"wipe":    {1, func(a []string) error { return s.Wipe(a[0]) }},
		"stall":   {1, func(a []string) error { return s.Stall(a[0]) }},
		"sleep":   {1, s.sleep},
		"delay":   {1, s.setNetworkDelay},
		"mark":    {0, s.saveLeaderAndTerms},
		"expect":  {1, s.expect},
		"propose": {1, s.propose},
		"begin":   {1, s.beginLoad},
		"end":     {0, func([]string) error { s.endLoad(); return nil }},
		"revoke":  {2, s.revokeKey},
	}
	maps.Copy(all, s.networkCommands())
	maps.Copy(all, s.membershipCommands())
	return all
}

func (s *scenario) networkCommands() map[string]scenarioCommand {
	each := func(id string, cut func(other string)) {
		for _, other := range s.IDs() {
			if other != id {
				cut(other)
			}
		}
	}
	return map[string]scenarioCommand{
		"isolate": {1, func(a []string) error {
			each(a[0], func(o string) { s.Net.Cut(a[0], o); s.Net.Cut(o, a[0]) })
			return nil
		}},
		"cut-inbound": {1, func(a []string) error { each(a[0], func(o string) { s.Net.Cut(o, a[0]) }); return nil }},
		"partition": {2, func(a []string) error {
			s.Net.Cut(a[0], a[1])
			s.Net.Cut(a[1], a[0])
			return nil
		}},
		"oneway": {2, func(a []string) error { s.Net.Cut(a[0], a[1]); return nil }},
		"heal": {0, func(a []string) error {
			if len(a) > 0 {
				s.Net.HealNode(a[0])
				return nil
			}
			s.Net.Heal()
			return nil
		}},
	}
}

// defineAliases defines aliases for the current leader or followers.
func (s *scenario) defineAliases(args []string) error {
	leader := s.Leader()
	if leader == "" || len(args) < 2 {
		return fmt.Errorf("leader %q", leader)
	}
	names, role := args[:len(args)-1], args[len(args)-1]
	ids := []string{leader}
	if role == "followers" {
		ids = slices.DeleteFunc(s.Running(), func(id string) bool { return id == leader })
	}
	if len(names) > len(ids) {
		return fmt.Errorf("only %v", ids)
	}
	for i, name := range names {
		s.aliases[name] = ids[i]
	}
	return nil
}

func (s *scenario) sleep(a []string) error {
	d, err := time.ParseDuration(a[0])
	if err == nil {
		time.Sleep(d)
	}
	return err
}

func (s *scenario) setNetworkDelay(a []string) error {
	d, err := time.ParseDuration(a[0])
	if err == nil {
		s.Net.SetDelay(d)
	}
	return err
}

func (s *scenario) saveLeaderAndTerms([]string) error {
	s.savedLeaderAndTerms.leader, s.savedLeaderAndTerms.terms = s.Leader(), map[string]uint64{}
	for _, id := range s.Running() {
		s.savedLeaderAndTerms.terms[id] = s.Node(id).Status().Term
	}
	return nil
}
