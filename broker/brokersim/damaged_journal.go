package brokersim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// round locates one group commit in a node's journal. The simulator parses just enough of the format to corrupt
// specific parts.
type round struct {
	file     string
	sequence uint64
	position int64
	// parts holds five positions within the round: the header's fixed fields, the header's entries, the copy of the
	// previous header, the batches, and the end of the content.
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

// crashForDamage stops a node so that its newest records can be damaged. It usually cuts the power, which leaves the
// journal with the only copy of those records. Most of the time it does so on every node, because only then can the
// damaged node be elected leader.
func (c *Cluster) crashForDamage(n *machine) {
	switch c.s.Random.IntN(6) {
	case 0:
		c.stop(n, false)
	case 1:
		c.stop(n, true)
	default:
		c.stopAll(true)
	}
	n.needsSpace = true // recovery will save a copy of the damaged journal
}

// flipInRound flips a bit in one of the parts of a round.
func (c *Cluster) flipInRound(n *machine, r round) {
	part := c.s.Random.IntN(len(r.parts) - 1)
	from, to := r.parts[part], r.parts[part+1]
	c.flipAt(n, r.file, r.position+from+c.s.Random.Int64N(max(to-from, 1)))
}

// flipJournal flips a bit in one of the newest rounds of a node.
func (c *Cluster) flipJournal(n *machine) {
	c.crashForDamage(n)
	if all := n.rounds(); len(all) > 0 {
		c.flipInRound(n, all[len(all)-1-c.s.Random.IntN(min(len(all), 20))])
	}
}

// flipHeaders cuts the power to all nodes, and flips a bit in one journal header on each. It avoids the last round,
// so the following round always has a copy of the header, and no data may be lost. Nodes whose last round may be torn
// are skipped.
func (c *Cluster) flipHeaders(*machine) {
	for id := int32(1); id <= guestID; id++ {
		n := c.nodes[id]
		sound := n.process != nil && !n.failed && !n.needsSpace
		c.stop(n, true)
		if !sound {
			continue
		}
		if all := n.rounds(); len(all) > 1 {
			r := all[len(all)-2-c.s.Random.IntN(min(len(all)-1, 20))]
			c.flipAt(n, r.file, r.position+c.s.Random.Int64N(r.parts[2]))
		}
	}
}

// flipLastRounds cuts the power to all nodes, and flips a bit in the last journal round on two nodes. Those two may
// be the only eligible leaders after the restart.
func (c *Cluster) flipLastRounds(n *machine) {
	c.stopAll(true)
	for _, n := range []*machine{n, c.nodes[1+n.id%nodeCount]} {
		if all := n.rounds(); len(all) > 0 {
			c.flipInRound(n, all[len(all)-1])
		}
	}
}

// loseRounds zeroes the first block of up to three consecutive journal rounds. It avoids the last round, because a
// completely lost final write can't be told apart from a write that never happened.
func (c *Cluster) loseRounds(n *machine) {
	c.crashForDamage(n)
	all := n.rounds()
	if len(all) < 2 {
		return
	}
	end := len(all) - 1 - c.s.Random.IntN(min(len(all)-1, 20))
	for _, r := range all[max(0, end-1-c.s.Random.IntN(3)):end] {
		c.Say("round %d of the journal of node %d is lost", r.sequence, n.id)
		c.overwrite(n, r.file, r.position, func(b []byte) { clear(b) })
	}
}
