package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster"
)

// waitTimeout is the maximum virtual time that a step waits for a condition.
const waitTimeout = 20 * time.Second

// eventually polls check until it returns nil. After waitTimeout it returns the last error.
func (s *scenario) eventually(check func() error) error {
	for end := time.Now().Add(waitTimeout); ; time.Sleep(20 * time.Millisecond) {
		err := check()
		if err == nil || time.Now().After(end) {
			return err
		}
	}
}

// formCluster starts the nodes and makes all of them voters.
func (s *scenario) formCluster(ids []string) error {
	if err := s.Start(ids[0], false); err != nil {
		return err
	}
	if err := s.eventually(s.expectAnyLeader); err != nil {
		return err
	}
	for _, id := range ids[1:] {
		if err := s.Start(id, true); err != nil {
			return err
		}
		if err := s.onLeader(func(ctx context.Context, l *cluster.Node) error { return l.AddNonvoter(ctx, id) }); err != nil {
			return err
		}
	}
	for _, id := range ids[1:] {
		err := s.eventually(func() error {
			return s.onLeader(func(ctx context.Context, l *cluster.Node) error { return l.Promote(ctx, id) })
		})
		if err != nil {
			return err
		}
	}
	return s.expectVoters(ids)
}

var errNoLeader = errors.New("there is no leader")

func (s *scenario) expectAnyLeader() error {
	if s.Leader() == "" {
		return errNoLeader
	}
	return nil
}

func (s *scenario) onLeader(do func(context.Context, *cluster.Node) error) error {
	leader := s.Node(s.Leader())
	if leader == nil {
		return errNoLeader
	}
	ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
	defer cancel()
	return do(ctx, leader)
}

func (s *scenario) membershipCommands() map[string]scenarioCommand {
	change := func(do func(l *cluster.Node, ctx context.Context, id string) error) scenarioCommand {
		return scenarioCommand{1, func(a []string) error {
			return s.onLeader(func(ctx context.Context, l *cluster.Node) error { return do(l, ctx, a[0]) })
		}}
	}
	return map[string]scenarioCommand{
		"add":     change((*cluster.Node).AddNonvoter),
		"promote": change((*cluster.Node).Promote),
		"demote":  change((*cluster.Node).Demote),
		"remove":  change((*cluster.Node).RemoveMember),
		"transfer": {1, func(a []string) error {
			n := s.Node(a[0])
			if n == nil {
				return fmt.Errorf("%s is down", a[0])
			}
			return n.TransferLeadership(s.ctx)
		}},
		"save":    {2, s.saveSnapshot},
		"restore": {2, s.restoreSnapshot},
		"damage": {1, func(a []string) error {
			s.snapshotsByName[a[0]] = bytes.Clone(s.snapshotsByName[a[0]])
			s.snapshotsByName[a[0]][len(s.snapshotsByName[a[0]])/2] ^= 1
			return nil
		}},
		"recover": {2, func(a []string) error { return cluster.Recover(s.Dir(a[0]), a[0], a[1:]) }},
	}
}

func (s *scenario) saveSnapshot(a []string) error {
	n := s.Node(a[0])
	if n == nil {
		return fmt.Errorf("%s is down", a[0])
	}
	var b bytes.Buffer
	if err := n.SaveSnapshot(s.ctx, &b); err != nil {
		return err
	}
	s.snapshotsByName[a[1]] = b.Bytes()
	_, err := cluster.InspectSnapshot(bytes.NewReader(b.Bytes()))
	return err
}

func (s *scenario) restoreSnapshot(a []string) error {
	n := s.Node(a[0])
	if n == nil {
		return fmt.Errorf("%s is down", a[0])
	}
	if err := n.RestoreSnapshot(s.ctx, bytes.NewReader(s.snapshotsByName[a[1]])); err != nil {
		return err
	}
	s.proposals.reset() // commands acknowledged after the snapshot are lost by design
	return nil
}
