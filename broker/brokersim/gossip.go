package brokersim

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/net/gossip"
)

// gossipView simulates one process's gossip membership list. Unreachable nodes drop off the list after a while.
type gossipView struct {
	p         *process
	meta      gossip.Meta
	announced bool // whether SetMeta has been called
	seen      map[int32]sighting
}

type sighting struct {
	member gossip.Member
	at     time.Duration
}

// gossipMemory is how long a node stays in the view after it was last seen.
const gossipMemory = 2 * time.Second

var _ node.Gossip = (*gossipView)(nil)

// Members implements node.Gossip.
func (g *gossipView) Members() []gossip.Member {
	c := g.p.node.c
	own := g.p.node.id
	var members []gossip.Member
	for id := int32(1); id <= guestID; id++ {
		q := c.nodes[id].running()
		if q != nil && q.gossip.announced && !c.net.cut[[2]address{id, own}] && !c.net.cut[[2]address{own, id}] {
			g.seen[id] = sighting{gossip.Member{Name: q.membership.Name(), Address: q.gossip.Address(), Meta: q.gossip.meta}, c.s.now}
		}
		last, ok := g.seen[id]
		switch {
		case !ok:
		case c.s.now-last.at <= gossipMemory:
			members = append(members, last.member)
		default:
			delete(g.seen, id)
			g.p.membership.Missed(last.member.Meta)
		}
	}
	return members
}

// SetMeta implements node.Gossip.
func (g *gossipView) SetMeta(meta gossip.Meta) {
	g.meta = meta
	g.announced = true
}

// Address implements node.Gossip.
func (g *gossipView) Address() string { return fmt.Sprintf("node%d:7946", g.p.node.id) }

// Send implements node.Gossip.
func (g *gossipView) Send(to string, message []byte) {
	c := g.p.node.c
	from := g.p.membership.Name()
	for id := int32(1); id <= guestID; id++ {
		target := c.nodes[id]
		if q := target.running(); q == nil || q.membership.Name() != to {
			continue
		}
		c.net.send(g.p.node.id, id, func(message []byte) {
			if q := target.running(); q != nil && q.membership.Name() == to {
				q.life.do(func() { q.membership.Receive(from, message) })
			}
		}, message)
	}
}
