package brokersim

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/cluster/recovery"
)

// A cluster that is backed up can lose all its machines, and its clients too. The operator then restores a random point
// onto new machines, which take the backup over. The run continues with a new Cluster, whose checks start from the
// restored logs. So all invariants must hold across the restore: open transactions end atomically, groups continue at
// their offsets, and the app processes its input exactly once.

// ClusterRestored is the name under which [Stats.Faults] counts the loss and restore of a whole cluster.
const ClusterRestored = "cluster lost and restored"

// plannedLosses returns how often the cluster will be lost.
func (c *Cluster) plannedLosses() int {
	if c.backup == nil || !c.app.CanResume() {
		return 0
	}
	return int(c.cfg.Seed / 5 % 3) // so that a test's seed still loses its cluster after the broker has changed
}

// loseCluster destroys the cluster, and returns the one that is restored in its place.
func (c *Cluster) loseCluster() *Cluster {
	if c.wrong() {
		return c
	}
	c.Say("FAULT %s", ClusterRestored)
	c.stats.hit(ClusterRestored)
	c.s.end()
	next := newCluster(c.cfg, c.s)
	next.stats = c.stats
	next.settings = c.settings
	next.backup = c.backup
	next.backup.faults = bucketFaults{}
	next.losses = c.losses + 1
	next.checks.ids = c.checks.ids
	next.operate(func() { next.restored = next.restoreSnapshot(next.backup.snapshot(), next.anyTime) })
	if next.wrong() {
		return next
	}
	next.Say("point %d is restored", next.restored.point.Manifest)
	next.inheritRecords()
	next.start()
	next.awaitRestore()
	next.prepare()
	if next.wrong() {
		return next
	}
	next.inheritClients()
	next.operate(func() { // the first new point continues chains that the lost cluster has left behind
		next.awaitCurrentBackup()
		next.restoreSnapshot(next.backup.snapshot(), newestTime)
	})
	return next
}

// inheritRecords makes the checks expect what was restored.
func (c *Cluster) inheritRecords() {
	r := c.restored
	for t, p := range r.point.Image.Partitions() {
		tp := TopicPartition{t.Name, p.ID}
		if !c.keepsAllRecords(t.Name) {
			continue
		}
		maps.Copy(c.checks.partition(tp).firstSequences, r.source.checks.partition(tp).firstSequences)
		c.checks.partition(tp).deletable = r.logs[tp].start
		for _, b := range r.inheritedHistory(tp) {
			c.checks.committedBatch(0, tp, b)
		}
	}
	c.checks.transactions.all = r.source.checks.transactions.asOf(r.cut)
	c.timeline.trimmed = slices.Clone(r.source.timeline.trimmed[:r.logs[trimmedPartition].end])
	for _, person := range r.people {
		c.timeline.keys[person] = &write{acked: true}
	}
}

// inheritClients makes the new clients continue the work of their predecessors. Call it before they run.
func (c *Cluster) inheritClients() {
	r := c.restored
	for _, key := range sortedKeys(r.rows) {
		c.table.possible[key] = []string{r.rows[key]}
		c.table.changes = append(c.table.changes, &tableChange{write: write{acked: true}, key: key, value: r.rows[key]})
	}
	for i, g := range c.groups {
		g.classic = r.source.groups[i].classic
	}
}

// awaitRestore waits until all nodes have restored their replicas. Meanwhile, the bucket may misbehave and a node may
// lose its power. One node may also be so late that its point would have expired.
func (c *Cluster) awaitRestore() {
	late := c.anyNode()
	if c.s.Chance(300) {
		late.downloadsAfter = c.s.now + 3*time.Second + c.backup.retention
	}
	if c.s.Chance(500) {
		c.disturbBucket(bucketFaults{slow: 100 * time.Millisecond, unsure: 100})
	}
	serving := func() bool { return c.nodes[1].serves() && c.nodes[2].serves() && c.nodes[3].serves() }
	if !c.s.run(c.s.now+healTime, func() bool { return c.wrong() || serving() }) {
		c.Fail("I15: the restored cluster hasn't started in %v%s", healTime, c.describe())
	}
}

// origin implements quorum.FormationConfig.Origin.
func (c *Cluster) origin(nodes []quorum.Candidate) (json.RawMessage, error) {
	if c.restored == nil {
		return nil, nil
	}
	origin, err := c.restored.origin.WithBrokers(nodes, nodeCount)
	if err != nil {
		return nil, err
	}
	return json.Marshal(origin)
}

func (p *process) store() backup.Store {
	return backup.Store{Bucket: &bucketClient{c: p.node.c}, Context: context.Background(), Runtime: p.runtime()}
}

// seedQuorum takes the backup over, and writes the first checkpoint of a restored cluster. It blocks the calling task.
func (p *process) seedQuorum() error {
	n := p.node
	formed := p.membership.Outcome()
	var origin recovery.Origin
	if err := json.Unmarshal(formed.Origin, &origin); err != nil {
		return err
	}
	point, err := backup.ReopenPoint(p.store(), origin.Generation.Restore)
	if err != nil {
		return err
	}
	seed, err := origin.Seed(point.Image, formed)
	if err != nil {
		return err
	}
	if err := point.TakeOver(formed.Cluster); err != nil {
		return err
	}
	n.directory = formed.Directory.ID()
	if err := seed.Install(n.disk, "data/quorum"); err != nil {
		return err
	}
	n.needsSeed = false
	return nil
}

// restoreReplicas downloads the node's replicas, if the cluster is waiting for that. It blocks the calling task.
func (p *process) restoreReplicas() error {
	n := p.node
	c := n.c
	if !n.needsReplicas || !p.CatchUp() || !p.AwaitsRestore() {
		return nil
	}
	c.s.Sleep(n.downloadsAfter - c.s.now)
	if c.s.Chance(300) {
		c.outside.After(c.s.Between(0, 300*time.Millisecond), func() {
			if n.process == p && p.downloading {
				c.stats.RestoresInterrupted++
				c.stop(n, c.s.Chance(500))
			}
		})
	}
	p.downloading = true
	_, err := p.RestoreReplicas(p.store(), "", func(_, _ int64) {})
	p.downloading = false
	n.needsReplicas = err != nil
	return err
}

// restoreFailed restarts a node whose restore failed because of the bucket, as the operator would.
func (p *process) restoreFailed(err error) {
	c := p.node.c
	if !errors.Is(err, errBucket) {
		c.Fail("I15: node %d can't restore point %d: %v", p.node.id, c.restored.point.Manifest, err)
		return
	}
	c.outside.After(0, func() { c.stop(p.node, false) })
}
