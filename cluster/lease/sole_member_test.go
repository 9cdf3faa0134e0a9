package lease

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// synctestNode is the Clock and the Deadline of a node in a synctest bubble.
type synctestNode struct {
	start    time.Time
	deadline atomic.Int64
}

func (n *synctestNode) Now() time.Duration   { return time.Hour + time.Since(n.start) }
func (n *synctestNode) SetDeadline(ns int64) { n.deadline.Store(ns) }

func TestOnlyNodeOfClusterNeedsNoLeaseRenewalsUntilAnotherJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var joined, leaderResponds atomic.Bool
		var losses atomic.Int32
		node := &synctestNode{start: time.Now()}
		holder, err := NewHolder(HolderConfig{
			Clock:        node,
			Page:         node,
			IsSoleMember: func() bool { return !joined.Load() },
			OnLost:       func() { losses.Add(1) },
			Renew: func(context.Context) error {
				if leaderResponds.Load() {
					return nil
				}
				return errors.New("no leader")
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		go holder.Run(t.Context())

		time.Sleep(time.Minute)
		if !holder.Held() || node.deadline.Load() != int64(noDeadline) {
			t.Fatalf("the sole member: held %t, deadline %d", holder.Held(), node.deadline.Load())
		}

		leaderResponds.Store(true)
		time.Sleep(time.Second)
		joined.Store(true)
		time.Sleep(time.Second)
		if left := time.Duration(node.deadline.Load()) - node.Now(); left <= 0 || left > TTL || losses.Load() != 0 {
			t.Fatalf("after a node joined: %v left, %d losses", left, losses.Load())
		}

		leaderResponds.Store(false)
		time.Sleep(TTL + time.Second)
		if holder.Held() || losses.Load() != 1 {
			t.Errorf("without renewals: held %t, %d losses", holder.Held(), losses.Load())
		}
	})
}
