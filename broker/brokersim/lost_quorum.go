package brokersim

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/recovery"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// quorumRecovered is the name of this file's fault.
const quorumRecovered = "quorum lost and recovered"

func mayLoseQuorum(c *Cluster, n *machine) bool { return mayWipe(c, n) && !c.guest.stays }

// loseQuorum withholds new metadata from a node for a while, and then destroys the quorum and recovers it from that
// node. It skips the second step if the node lacks acknowledged records, because the checks would report them as lost.
func (c *Cluster) loseQuorum(survivor *machine) {
	p := survivor.process
	p.missesMetadata = true
	c.outside.After(c.s.Between(0, 1500*time.Millisecond), func() {
		p.missesMetadata = false
		if !c.healed && survivor.process == p && c.hasEveryRecord(survivor) {
			c.recoverQuorum(survivor)
		}
	})
}

// hasEveryRecord reports whether a node is undamaged, and is in sync for all partitions whose records are checked,
// both in its own metadata and in the newest.
func (c *Cluster) hasEveryRecord(n *machine) bool {
	if n.failed || c.flipped != nil || !c.repaired() {
		return false
	}
	for t, newest := range c.newest.Partitions() {
		if strings.HasPrefix(t.Name, scratchPrefix) {
			continue
		}
		own, known := n.Log.Image().TopicByID(t.ID)
		if !known || int(newest.ID) >= len(own.Partitions) {
			return false
		}
		if !slices.Contains(newest.ISR, n.id) || !slices.Contains(own.Partitions[newest.ID].ISR, n.id) {
			return false
		}
	}
	return true
}

// recoverQuorum stops all nodes and acts as the operator. One of the other nodes loses its disk. The third node loses
// its disk too, or is named as a survivor, or is believed lost but returns with its old state.
func (c *Cluster) recoverQuorum(survivor *machine) {
	c.Say("the quorum is lost, and node %d survives with %d of %d metadata entries", survivor.id, survivor.Log.Image().Offset(), c.newest.Offset())
	c.stats.hit(quorumRecovered)
	if survivor.Log.Image().Offset() < c.newest.Offset() {
		c.stats.StaleRecoveries++
	}
	second := c.nodes[1+survivor.id%nodeCount]
	third := c.nodes[1+second.id%nodeCount]
	thirdIsIntact := third.process != nil
	c.stopAll(c.s.Chance(500))
	c.wipe(second)
	survivors := []*machine{survivor}
	switch fate := c.s.Random.IntN(3); {
	case fate == 0 || !thirdIsIntact:
		c.wipe(third)
	case fate == 1:
		survivors = append(survivors, third)
	}
	if err := c.formNewQuorum(survivors); err != nil {
		c.Fail("I11: the quorum can't be recovered: %v", err)
	}
	clear(c.checks.topics) // recovery may undo recent topic creations and deletions, so stop checking them
}

func (c *Cluster) formNewQuorum(machines []*machine) error {
	var survivors []recovery.Survivor
	for _, n := range machines {
		s, err := recovery.Read(storage.Env{FS: n.disk, Now: n.time, Logger: c.logger(n.id)}, "data/quorum")
		if err != nil {
			return err
		}
		survivors = append(survivors, s)
	}
	plan, err := recovery.NewPlan(survivors, machines[0].time())
	if err != nil {
		return err
	}
	c.Say("%s", plan.Report())
	return plan.Apply()
}

// recoveries returns how often the quorum has been recovered.
func (c *Cluster) recoveries() int { return c.stats.Faults[quorumRecovered] }

// accepts stands in for the handshake between nodes. Each quorum recovery starts a new generation of the cluster.
// accepts reports whether both processes belong to the same generation, and otherwise stops the outdated process.
func (p *process) accepts(dialer *process) bool {
	order := p.Log.CompareGeneration(dialer.Log.Generation())
	switch {
	case order < 0:
		p.fatal(node.ErrOldGeneration)
	case order > 0:
		dialer.fatal(node.ErrOldGeneration)
	}
	return order == 0
}

// rejoin restarts an outdated node as --rejoin does. The node keeps its partitions' logs, but becomes a new member.
func (c *Cluster) rejoin(p *process) {
	n := p.node
	if n.running() != p {
		return
	}
	c.Say("node %d is outdated and rejoins", n.id)
	c.stats.Rejoins++
	n.kill(false)
	if err := errors.Join(n.disk.RemoveAll("data/quorum"), n.disk.SyncDir("data")); err != nil {
		c.Fail("I11: %v", err)
	}
	n.directory, _ = metadata.NewUUID(reader{c.s})
	c.boot(n.id)
}
