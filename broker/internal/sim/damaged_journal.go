package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// round is a round of a journal on a disk. The simulator knows only as much of the format as it needs to aim
// at each part of a round.
type round struct {
	file     string
	sequence uint64
	position int64
	// parts has the positions in the round of the fixed fields of its header, its entries, the copy of the header
	// before, and its batches, and then the end of its content.
	parts [5]int64
}

// rounds returns the rounds in the journal of a node, oldest first. Some may be obsolete.
func (n *machine) rounds() (all []round) {
	for _, file := range []string{"data/journal.0", "data/journal.1"} {
		data, err := vfs.ReadFile(n.disk, file)
		if err != nil {
			continue
		}
		for at := 0; at+52 <= len(data); at += vfs.BlockSize {
			if b := data[at:]; bytes.HasPrefix(b, []byte("LEATROUN")) {
				batches := int64(binary.BigEndian.Uint32(b[44:]))
				header := int64(binary.BigEndian.Uint32(b[48:]))
				end := int64(len(bytes.TrimRight(b[:min(len(b), vfs.BlockSize)], "\x00")))
				all = append(all, round{file, binary.BigEndian.Uint64(b[16:]), int64(at), [5]int64{0, 52, header, batches, max(end, batches)}})
			}
		}
	}
	slices.SortFunc(all, func(a, b round) int { return cmp.Compare(a.sequence, b.sequence) })
	return all
}

// crashForDamage stops a node before its newest records are damaged. Usually the power fails, so that the journal
// has their only copy. Mostly it fails for all nodes, because only then the damaged one can be elected.
func (c *Cluster) crashForDamage(n *machine) {
	switch c.s.random.IntN(6) {
	case 0:
		c.stop(n, false)
	case 1:
		c.stop(n, true)
	default:
		c.stopAll(true)
	}
	n.needsSpace = true // for a copy of the journal
}

// flipInRound flips a bit in one of the parts of a round.
func (c *Cluster) flipInRound(n *machine, r round) {
	part := c.s.random.IntN(len(r.parts) - 1)
	from, to := r.parts[part], r.parts[part+1]
	c.flipAt(n, r.file, r.position+from+c.s.random.Int64N(max(to-from, 1)))
}

// flipJournal flips a bit in one of the newest rounds of a node.
func (c *Cluster) flipJournal(n *machine) {
	c.crashForDamage(n)
	if all := n.rounds(); len(all) > 0 {
		c.flipInRound(n, all[len(all)-1-c.s.random.IntN(min(len(all), 20))])
	}
}

// flipHeaders cuts the power of all nodes, and flips a bit in a header of each, but not in the last one. The next
// round has a copy, so this must cost nothing in any cluster. It spares nodes whose last round may be torn.
func (c *Cluster) flipHeaders(*machine) {
	for id := int32(1); id <= guestID; id++ {
		n := c.nodes[id]
		sound := n.process != nil && !n.failed && !n.needsSpace
		c.stop(n, true)
		if !sound {
			continue
		}
		if all := n.rounds(); len(all) > 1 {
			r := all[len(all)-2-c.s.random.IntN(min(len(all)-1, 20))]
			c.flipAt(n, r.file, r.position+c.s.random.Int64N(r.parts[2]))
		}
	}
}

// flipLastRounds cuts the power of all nodes, and flips a bit in the last round of two of them. These may be the
// only ones that are eligible when the cluster is back.
func (c *Cluster) flipLastRounds(n *machine) {
	c.stopAll(true)
	for _, n := range []*machine{n, c.nodes[1+n.id%nodeCount]} {
		if all := n.rounds(); len(all) > 0 {
			c.flipInRound(n, all[len(all)-1])
		}
	}
}

// loseRounds overwrites the first block of up to three successive rounds with zeros. It spares the last round,
// because a disk that loses all of its last write looks as if there had been none.
func (c *Cluster) loseRounds(n *machine) {
	c.crashForDamage(n)
	all := n.rounds()
	if len(all) < 2 {
		return
	}
	end := len(all) - 1 - c.s.random.IntN(min(len(all)-1, 20))
	for _, r := range all[max(0, end-1-c.s.random.IntN(3)):end] {
		c.say("round %d of the journal of node %d is lost", r.sequence, n.id)
		c.overwrite(n, r.file, r.position, func(b []byte) { clear(b) })
	}
}
