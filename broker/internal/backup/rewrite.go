package backup

import (
	"maps"
	"slices"
)

// A rewrite copies extents again from the leader's log. There are three reasons for one:
//
//   - Each round adds an extent to every busy partition. Unless they were merged, manifests would grow without limit,
//     and a restore would need millions of requests.
//   - An extent, or another part of its pack, may hold records that the broker has deleted (purge.go).
//   - An object is missing or damaged (lost.go).
//
// Rewriting 20 GB takes minutes, and rounds must not wait for it. So it runs in the background (rewriter.go), while
// rounds keep extending the old chain. The coordinator then replaces the old extents in a later manifest.

// rewriteOrder tells a broker what to rewrite.
type rewriteOrder struct {
	ID uint64
	// Manifest is the [object.Manifest] of the new objects.
	Manifest int64
	Chains   []chainOrder

	// purge is the purge that was running when the order was given, or nil.
	purge *purge
}

// chainOrder says what to do with one chain.
type chainOrder struct {
	Partition partitionID
	Extents   []extent
	// Replace lists the indexes of the extents that must be copied again, in order.
	Replace []int
	// Compare asks to also replace the extents that compaction has changed.
	Compare bool
	// Merges is true if the order only merges small extents. Those will be merged again, so they may share a pack.
	Merges bool
}

type rewriteResult struct {
	// Chains omits the chains that the broker couldn't rewrite. The coordinator will order them again.
	Chains []rewritten
}

// rewritten is the result of a [chainOrder].
type rewritten struct {
	// Order is an index into [rewriteOrder.Chains].
	Order int
	// Extents replaces all of the order's extents. It holds the records from the offset Start on.
	Start   int64
	Extents []extent
}

// orderedExtents limits the size of an order's message to a few megabytes, unless a single chain is longer.
const orderedExtents = 1 << 16

// firstToMerge returns the index from which a chain's extents should be merged, or their number if none should.
func (l *Limits) firstToMerge(c chain) int {
	first := len(c.Extents)
	small := 0
	for small < first && l.isSmall(c.Extents[first-1-small]) {
		small++
	}
	if small <= l.SmallExtents {
		return first
	}
	// Merge at least half of the small extents. Include an older one only if that at least doubles its size, so that
	// each byte is rewritten only a logarithmic number of times.
	bytes := int64(0)
	for merged := 0; merged < small; merged++ {
		previous := c.Extents[first-1]
		if merged > l.SmallExtents/2 && previous.Size > bytes {
			break
		}
		bytes += previous.Size
		first--
	}
	return first
}

// orderFor decides what to rewrite in a chain, and charges that to the number of bytes left in the order.
func (c *coordinator) orderFor(p progress, left *int64) (order chainOrder, ok bool) {
	n := c.session
	limits := &c.cfg.Limits
	known := n.state.chains[p.Partition]
	if !p.Reached || known.isVault() {
		return order, false
	}
	// A busy compacted log can be overwritten many times between two purges, and a restore would download all of that.
	isBloated := known.bytes() > 2*p.LogBytes+limits.WastedBytes
	order = chainOrder{Partition: p.Partition, Extents: known.Extents, Compare: isBloated || n.purge.awaits(p.Partition), Merges: true}
	isStale := n.purge.staleIn(known)
	firstMerged := limits.firstToMerge(known)
	for i, e := range known.Extents {
		mustGo := n.isLost(e) || isStale(e) || (isBloated && e.From < known.Start)
		if i >= firstMerged || (mustGo && *left > 0) {
			order.Replace = append(order.Replace, i)
			order.Merges = order.Merges && !mustGo
			*left -= e.Size
		}
	}
	order.Merges = order.Merges && !order.Compare
	return order, len(known.Extents) > 0 && (order.Compare || len(order.Replace) > 0)
}

// nextOrder returns what a member should rewrite next.
func (c *coordinator) nextOrder(m *member) *rewriteOrder {
	n := c.session
	order := &rewriteOrder{Manifest: n.state.Number + 1, purge: n.purge}
	candidates := slices.DeleteFunc(slices.Clone(m.report.Partitions), func(p progress) bool {
		return !slices.ContainsFunc(n.state.chains[p.Partition].Extents, n.isLost)
	})
	if len(candidates) == 0 { // repairs go first
		candidates = m.report.Partitions
	}
	left := c.cfg.Limits.RoundBytes
	extents := 0
	for _, p := range candidates {
		if left <= 0 || extents >= orderedExtents {
			break
		}
		if next, ok := c.orderFor(p, &left); ok {
			order.Chains = append(order.Chains, next)
			extents += len(next.Extents)
		}
	}
	return order
}

// orderRewrites gives each idle broker the next chains to rewrite.
func (c *coordinator) orderRewrites(k *cut) error {
	n := c.session
	maps.DeleteFunc(n.orders, func(broker int32, _ *rewriteOrder) bool { return !k.image.Alive(broker) })
	for _, m := range k.members {
		if n.orders[m.id] != nil {
			continue
		}
		order := c.nextOrder(m)
		if len(order.Chains) == 0 {
			continue
		}
		id, err := randomNumber(c.cfg.Random)
		if err != nil {
			return err
		}
		order.ID = id
		if _, err := c.ask(m.id, &request{Round: k.round, Rewrite: order}); err != nil {
			c.cfg.Logger.Debug().Err(err).Int32("broker", m.id).Msg("cannot order a rewrite of the backup. Trying again after the next round")
			continue
		}
		n.orders[m.id] = order
	}
	return nil
}

// applyRewrite puts the result of a member's rewrite in place, if it has finished.
//
// The result may reflect compaction by any record that was committed before this round. So it only applies to the chains
// that the member has brought up to the cut.
func (c *coordinator) applyRewrite(m *member, chains map[partitionID]chain, reached map[partitionID]bool) {
	order := c.session.orders[m.id]
	if order == nil || m.prepared.Rewritten == nil || m.failed() {
		return
	}
	delete(c.session.orders, m.id)
	for _, r := range m.prepared.Rewritten.Chains {
		ordered := order.Chains[r.Order]
		id := ordered.Partition
		if next, ok := chains[id].withRewritten(ordered.Extents, r); ok && reached[id] {
			chains[id] = next
			order.purge.noteCompared(id)
		}
	}
}

// withRewritten returns c with its first extents, which were old at the time of the order, replaced. ok is false if the
// chain has been truncated or copied again meanwhile, or if it still has records that the result lacks.
func (c chain) withRewritten(old []extent, r rewritten) (next chain, ok bool) {
	old = old[chain{Extents: old}.countUpTo(c.Start):]
	if c.isVault() || r.Start > c.Start || len(old) > len(c.Extents) || !slices.Equal(old, c.Extents[:len(old)]) {
		return c, false
	}
	c.Extents = slices.Concat(r.Extents, c.Extents[len(old):])
	c.Extents = c.Extents[c.countUpTo(c.Start):]
	return c, true
}
