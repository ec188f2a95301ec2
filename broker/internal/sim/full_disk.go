package sim

import (
	"errors"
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

// empty frees the disk of a node.
func (n *machine) empty() {
	n.full = false
	n.quota.Set(math.MaxInt64)
}

// room is called before each disk operation of a process.
func (n *machine) room(o vfs.Operation) error {
	if !n.full || o.Kind == vfs.KindMkdir && o.Path == "data" { // it exists
		return nil
	}
	err := n.quota.Before(o)
	if errors.Is(err, vfs.ErrNoSpace) {
		n.c.stats.RefusedWrites++
		n.needsSpace = n.needsSpace || strings.HasPrefix(o.Path, "data/journal.") // a part of a round may be left
	}
	return err
}
