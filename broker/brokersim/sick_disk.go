package brokersim

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

var errSick = errors.New("sim: the disk fails")

// Operations that fail on a sick disk.
var (
	failsToSync  = []vfs.Kind{vfs.KindSync, vfs.KindSyncDir, vfs.KindSyncAll}
	failsToWrite = []vfs.Kind{vfs.KindWrite, vfs.KindPreallocate, vfs.KindTruncate, vfs.KindCreate, vfs.KindRename, vfs.KindRemove}
	failsToRead  = []vfs.Kind{vfs.KindRead, vfs.KindOpen}
)

// maySicken reports whether a node's disk may start failing now. Replicas on a failing disk count as lost until they
// are copied again. Meanwhile the cluster must not lose a second disk, and may stall if another node is down.
func maySicken(c *Cluster, n *machine) bool {
	healthy := n.process != nil && !n.sick
	return healthy && (c.minISR == 1 || (c.losesDisks && c.allInSync()))
}

// sicken makes the given kinds of operation fail on a node's data disk, either always or intermittently. After a
// while the disk is repaired and the node restarts, possibly losing unsynced data. The quorum's files are unaffected,
// because a node that can't store metadata simply exits, which the kill fault already covers.
func (c *Cluster) sicken(n *machine, fails []vfs.Kind) {
	n.sick = true
	n.fails = fails
	n.failsOften = 1 + c.s.Random.IntN(4)
	c.outside.After(c.s.Between(100*time.Millisecond, 8*time.Second), func() {
		if n.sick && !c.healed {
			c.stop(n, c.s.Random.IntN(2) == 0)
		}
	})
}

// operate is called before each disk operation of a process.
func (n *machine) operate(o vfs.Operation) error {
	n.awaitDisk(o)
	if err := n.room(o); err != nil {
		n.refused = true
		return err
	}
	if !n.sick || !slices.Contains(n.fails, o.Kind) || strings.Contains(o.Path, "quorum") || n.c.s.Random.IntN(n.failsOften) > 0 {
		return nil
	}
	n.c.stats.FailedOperations++
	n.failed = true
	n.refused = true
	return errSick
}

// cure repairs a node's disk. If the process has noticed the failure, it must be restarted.
func (n *machine) cure() {
	n.sick = false
	if n.process != nil && n.failed {
		n.kill(n.c.s.Random.IntN(2) == 0)
	}
}
