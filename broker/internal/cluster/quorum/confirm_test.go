package quorum

import (
	"errors"
	"fmt"
	"testing"
)

// Once an isolated or suspended leader has been replaced, its leadership can't be confirmed.
func TestReplacedLeaderIsNotConfirmed(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newCluster(t, seed, 3)
			c.loss = 10
			c.until("a leader", func() bool { return c.leader() != nil })
			confirmed := false
			c.until("a leader to be confirmed", func() bool {
				if old := c.leader(); old != nil {
					old.Confirm(old.epoch, func(err error) { confirmed = confirmed || err == nil })
				}
				return confirmed
			})
			c.until("a leader", func() bool { return c.leader() != nil })
			old := c.leader()
			epoch, id := old.epoch, old.self().Node
			c.cut = func(from, to int32) bool { return from == id || to == id }
			asked, answers := 0, 0
			c.until("another leader", func() bool {
				if old.isLeader {
					asked++
					old.Confirm(epoch, func(err error) {
						answers++
						if !errors.Is(err, ErrLeadershipLost) {
							t.Errorf("a leader without followers is told: %v", err)
						}
					})
				}
				return c.leader() != nil && c.leader() != old && !old.isLeader
			})
			if asked == 0 || answers != asked {
				t.Errorf("%d of %d questions were answered", answers, asked)
			}
			old.Confirm(epoch, func(err error) {
				if !errors.Is(err, ErrNotLeader) {
					t.Errorf("one that does not lead is told: %v", err)
				}
			})
		})
	}
}
