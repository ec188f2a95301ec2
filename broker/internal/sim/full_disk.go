package sim

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// fill fills the disk of a node's partitions except for some bytes, until empty is called. The
// process may restart meanwhile.
func (c *Cluster) fill(n *machine, left int64) {
	n.full = true
	n.quota.Set(left)
	c.outside.after(c.s.between(100*time.Millisecond, 8*time.Second), n.empty)
}

// refuseLongBatches makes the disk of a node refuse writes to segments from a certain size on, until empty is called. A real disk does
// so when it is full and a preallocated file has a few bytes left. An append can then succeed after the one before it has failed.
func (c *Cluster) refuseLongBatches(n *machine) {
	c.fill(n, math.MaxInt64)
	n.longestWrite = 80 + c.s.random.Int64N(80)
}

// empty frees the disk of a node.
func (n *machine) empty() {
	n.full = false
	n.longestWrite = 0
	n.quota.Set(math.MaxInt64)
}

// room is called before each disk operation of a process.
func (n *machine) room(o vfs.Operation) error {
	if !n.full || (o.Kind == vfs.KindMkdir && o.Path == "data") { // it exists
		return nil
	}
	err := n.quota.Before(o)
	if n.longestWrite > 0 && o.Kind == vfs.KindWrite && o.Size > n.longestWrite && strings.HasSuffix(o.Path, ".log") {
		err = fmt.Errorf("write %s: %w", o.Path, vfs.ErrNoSpace)
	}
	if errors.Is(err, vfs.ErrNoSpace) {
		n.c.stats.RefusedWrites++
		n.needsSpace = n.needsSpace || strings.HasPrefix(o.Path, "data/journal.") // a part of a round may be left
	}
	return err
}
