package backup

import (
	"maps"
	"slices"
)

// A rewrite replaces the end of a chain, or a whole chain, with a new copy from the leader's log. There are two
// reasons for one:
//
//   - Each round adds an extent to every busy partition. Unless they were merged, manifests would grow without limit,
//     and a restore would need millions of requests.
//   - A chain can occupy much more space than its log. It keeps the records that compaction has since removed, and
//     each of its extents keeps a whole pack from being deleted.
//
// Rewriting 20 GB takes minutes, and rounds must not wait for it. So it runs in the background, while rounds keep
// extending the old chain. The coordinator then replaces the old extents in a later manifest.

// rewriteOrder tells a broker what to rewrite. The coordinator repeats it in every round until it has the result.
type rewriteOrder struct {
	ID uint64
	// Manifest is the [object.Manifest] of the new objects.
	Manifest int64
	Ranges   []rewriteRange
}

// rewriteRange names the extents that end above the offset Keep, up to and including Last. In a result, Added
// replaces them. It holds the records from the offset From on.
type rewriteRange struct {
	Partition partitionID
	Keep      int64
	Last      extent
	From      int64
	Added     []extent
}

type rewriteResult struct {
	Order uint64
	// Ranges omits the ranges that the broker couldn't rewrite. The coordinator will order them again.
	Ranges []rewriteRange
}

// rewriteNeeded decides whether a chain should be rewritten. It returns the offset up to which its extents can stay,
// and how many bytes that is likely to upload. live holds the number of bytes that are in use in each object.
func (l *Limits) rewriteNeeded(c chain, logBytes int64, live map[object]int64) (keep, bytes int64, ok bool) {
	occupied := 0.0
	for _, e := range c.Extents {
		occupied += float64(e.Size) / float64(live[e.Object]) * float64(e.Object.Size)
	}
	if occupied > float64(2*logBytes+l.WastedBytes) {
		return 0, logBytes, true
	}

	small := 0
	for small < len(c.Extents) && c.Extents[len(c.Extents)-1-small].Size < l.ExtentBytes/2 {
		small++
	}
	if small <= l.SmallExtents {
		return 0, 0, false
	}
	// Merge at least half of the small extents. Include an older one only if that at least doubles its size, so that
	// each byte is rewritten only a logarithmic number of times.
	first := len(c.Extents)
	for merged := 0; merged < small; merged++ {
		previous := c.Extents[first-1]
		if merged > l.SmallExtents/2 && previous.Size > bytes {
			break
		}
		bytes += previous.Size
		first--
	}
	if first > 0 {
		keep = c.Extents[first-1].To
	}
	return keep, bytes, true
}

// liveBytes returns how many bytes of each object the chains use.
func (s *state) liveBytes() map[object]int64 {
	live := map[object]int64{}
	for _, c := range s.chains {
		for _, e := range c.Extents {
			live[e.Object] += e.Size
		}
	}
	return live
}

// withRewritten returns c with a rewritten range in place. It returns c unchanged if the range no longer fits.
//
// That happens if the chain has been truncated or copied again since the rewrite was ordered. It also happens after a
// change of the leader. Suppose that the new leader rewrites offsets 50 to 100, while the old one merges offsets 0 to 80
// into one extent. Replacing that extent would lose the offsets below 50.
func (c chain) withRewritten(r rewriteRange) chain {
	first, end := c.countUpTo(r.Keep), c.countUpTo(r.Last.To)
	if first >= end || c.Extents[end-1] != r.Last || max(c.Start, c.Extents[first].From) < r.From {
		return c
	}
	c.Extents = slices.Concat(c.Extents[:first], r.Added, c.Extents[end:])
	return c
}

// applyRewrite puts the result of a member's rewrite in place, if it has finished.
func (c *coordinator) applyRewrite(m *member, chains map[partitionID]chain) {
	result := m.report.Rewritten
	if order := c.session.orders[m.id]; result == nil || order == nil || result.Order != order.ID {
		return
	}
	delete(c.session.orders, m.id)
	for _, r := range result.Ranges {
		if known, ok := chains[r.Partition]; ok {
			chains[r.Partition] = known.withRewritten(r)
		}
	}
}

// orderRewrites gives each idle broker the next chains to rewrite.
func (c *coordinator) orderRewrites(k *cut) error {
	n := c.session
	maps.DeleteFunc(n.orders, func(broker int32, _ *rewriteOrder) bool { return !k.image.Alive(broker) })
	live := n.state.liveBytes()
	for _, m := range k.members {
		if n.orders[m.id] != nil {
			continue
		}
		order := &rewriteOrder{Manifest: n.state.Number + 1}
		ordered := int64(0)
		for _, p := range m.report.Partitions {
			known := n.state.chains[p.Partition]
			if !p.Reached || known.isVault() || ordered >= c.cfg.Limits.RoundBytes {
				continue
			}
			if keep, bytes, ok := c.cfg.Limits.rewriteNeeded(known, p.LogBytes, live); ok {
				order.Ranges = append(order.Ranges, rewriteRange{Partition: p.Partition, Keep: keep, Last: known.Extents[len(known.Extents)-1]})
				ordered += bytes
			}
		}
		if len(order.Ranges) == 0 {
			continue
		}
		id, err := randomNumber(c.cfg.Random)
		if err != nil {
			return err
		}
		order.ID = id
		n.orders[m.id] = order
	}
	return nil
}

// rewriting is a rewrite that a broker is running.
type rewriting struct {
	id  uint64
	job *job[[]rewriteRange]
}

// startRewrite pins the ordered ranges, and starts to upload them.
func startRewrite(cfg *Config, order *rewriteOrder, sources []*source) *rewriting {
	led := make(map[partitionID]*source, len(sources))
	for _, s := range sources {
		led[s.id()] = s
	}
	var ranges []rewriteRange
	var pins []*pinned
	files := 0
	for _, r := range order.Ranges {
		s := led[r.Partition]
		if s == nil || files > cfg.Limits.RoundFiles/4 {
			continue
		}
		if _, ok := s.continues(r.Last.tail()); !ok || r.Last.To <= s.view.Start {
			continue
		}
		if r.Keep < s.completeFrom() { // the kept extents could hold values whose tombstones are gone
			r.Keep = 0
		}
		r.From = max(r.Keep, s.view.Start)
		p, err := s.pin(r.From, r.Last.To, new(unlimited))
		if err != nil {
			continue
		}
		ranges = append(ranges, r)
		pins = append(pins, p)
		files += len(p.slices)
	}
	return &rewriting{id: order.ID, job: startJob(cfg, func(s Store) ([]rewriteRange, error) {
		return uploadRewritten(s, &packer{cfg: cfg, manifest: order.Manifest}, ranges, pins)
	})}
}

// uploadRewritten uploads and releases the pins, which correspond to ranges.
func uploadRewritten(s Store, packs *packer, ranges []rewriteRange, pins []*pinned) (done []rewriteRange, err error) {
	defer func() {
		for _, p := range pins {
			p.release()
		}
	}()
	layouts := map[int][]placed{}
	for i, p := range pins {
		if err := s.Context.Err(); err != nil {
			return nil, err
		}
		layout, err := packs.add(p)
		if err == nil {
			layouts[i] = layout
		} else if problem := p.source.problemOf(err); problem != "" {
			packs.cfg.Logger.Warn().Msg("the backup cannot read older records again: " + problem)
		}
	}
	neverUrgent := func() bool { return false }
	if err := packs.upload(s, 2, neverUrgent); err != nil {
		return nil, err
	}
	for i, r := range ranges {
		layout, ok := layouts[i]
		r.Added, err = extentsOf(pins[i], layout)
		if ok && err == nil {
			done = append(done, r)
		}
	}
	return done, nil
}

// result returns nil while the rewrite is running. A rewrite that has failed has no ranges.
func (r *rewriting) result() *rewriteResult {
	if r == nil {
		return nil
	}
	ranges, done, _ := r.job.outcome() // rounds report the same errors of the bucket
	if !done {
		return nil
	}
	return &rewriteResult{Order: r.id, Ranges: ranges}
}
