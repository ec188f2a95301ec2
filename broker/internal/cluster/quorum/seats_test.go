package quorum

import (
	"fmt"
	"testing"
)

func anyReplica(Replica) bool { return true }

// regains calls RestoreVotes on all members for many election timeouts, and reports whether the node becomes a voter.
func (c *cluster) regains(id int32, isController func(Replica) bool) bool {
	for range 1000 {
		for _, n := range c.nodes {
			if n.member != nil {
				n.member.RestoreVotes(isController)
			}
		}
		c.step()
		if c.node(id).member.Role() == Voter {
			return true
		}
	}
	return false
}

// replaceDisk lets a node return with an empty disk, and waits until it is a learner.
func (c *cluster) replaceDisk(id int32) {
	c.kill(id)
	c.wipe(id)
	c.admit(id, false)
}

func TestEachReplacedVoterRegainsItsVote(t *testing.T) {
	for seed := range uint64(5) {
		c := newCluster(t, seed, 3)
		c.commit("first")
		for id := int32(1); id <= 3; id++ {
			c.replaceDisk(id)
			if !c.node(id).member.AwaitsVote() || !c.regains(id, anyReplica) {
				t.Fatalf("seed %d: node %d hasn't regained its vote", seed, id)
			}
			c.commit(fmt.Sprint("disk ", id))
		}
		c.caughtUp("first")
	}
}

func TestVoteIsNotRestored(t *testing.T) {
	for name, regains := range map[string]func(c *cluster) bool{
		"never a voter": func(c *cluster) bool {
			c.join(4, 4)
			c.admit(4, false)
			return c.regains(4, anyReplica)
		},
		"removed by the operator": func(c *cluster) bool {
			c.until("the removal", func() bool {
				if leader := c.leader(); leader != nil {
					leader.RemoveVoter(c.replica(3), func(error) {})
				}
				return c.node(3).member.Role() != Voter
			})
			c.replaceDisk(3)
			return c.regains(3, anyReplica)
		},
		"no longer a controller": func(c *cluster) bool {
			c.replaceDisk(3)
			return c.regains(3, func(Replica) bool { return false })
		},
		"no live majority": func(c *cluster) bool {
			c.replaceDisk(3)
			c.kill(3 - c.leader().cfg.NodeID) // the other one of nodes 1 and 2
			return c.regains(3, anyReplica)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, 3)
			c.commit("first")
			if regains(c) {
				t.Error("the node votes")
			}
		})
	}
}
