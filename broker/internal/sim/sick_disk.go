package sim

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

// maySicken reports whether the disk of a node may fail. A replica counts as lost until it has been
// copied again. So a cluster with such disks may make no progress while another node is away, and
// must not lose a second disk.
func maySicken(c *Cluster, n *machine) bool {
	healthy := n.process != nil && !n.sick
	return healthy && (c.minISR == 1 || (c.losesDisks && c.allInSync()))
}

// sicken makes some operations on the disk of a node's partitions fail, always or sometimes. After
// a while an operator replaces the disk and restarts the node. The disk may lose what was not
// synced. The quorum has a disk of its own: a node that cannot store metadata ends, which is the
// same as a kill.
func (c *Cluster) sicken(n *machine, fails []vfs.Kind) {
	n.sick = true
	n.fails = fails
	n.failsOften = 1 + c.s.random.IntN(4)
	c.outside.after(c.s.between(100*time.Millisecond, 8*time.Second), func() {
		if n.sick && !c.healed {
			c.stop(n, c.s.random.IntN(2) == 0)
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
	if !n.sick || !slices.Contains(n.fails, o.Kind) || strings.Contains(o.Path, "quorum") || n.c.s.random.IntN(n.failsOften) > 0 {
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
		n.kill(n.c.s.random.IntN(2) == 0)
	}
}
