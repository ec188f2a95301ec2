package backup

import (
	"errors"
	"math"
	"slices"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// # Why a rewrite never splices
//
// An extent's checksum covers the checksums of its batches, so a leader can tell whether its log still has exactly that
// extent. It replaces only some extents if the copies will have the same batches. If compaction has changed one of them,
// it compares the whole chain with one view of its log, and replaces every extent that differs. The result is the log of
// that instant, although the unchanged extents weren't uploaded again.

// rewriting is a rewrite that a broker is running.
type rewriting struct {
	id  uint64
	job *job[[]rewritten]
}

// startRewrite starts to carry out an order for the partitions that this broker leads.
func startRewrite(cfg *Config, order *rewriteOrder, led []replica.Held) *rewriting {
	return &rewriting{id: order.ID, job: startJob(cfg, func(s Store) ([]rewritten, error) {
		w := &rewriter{store: s, packs: packer{cfg: cfg, manifest: order.Manifest}, files: map[vfs.File]bool{}}
		defer w.release()
		return w.run(order.Chains, led)
	})}
}

// result returns nil while the rewrite is running. A rewrite that has failed has no chains.
func (r *rewriting) result() *rewriteResult {
	chains, done, _ := r.job.outcome() // rounds report the same errors of the bucket
	if !done {
		return nil
	}
	return &rewriteResult{Chains: chains}
}

// rewriter carries out an order.
type rewriter struct {
	store Store
	// packs holds what has yet to be uploaded. pins keeps that readable, and files lists the files that pins holds open.
	packs packer
	pins  []*pinned
	files map[vfs.File]bool
}

// errCompacted means that an extent can't be replaced on its own, because the log no longer has the same batches.
var errCompacted = errors.New("the log has been compacted")

func (w *rewriter) run(orders []chainOrder, led []replica.Held) (done []rewritten, err error) {
	held := make(map[partitionID]replica.Held, len(led))
	for _, h := range led {
		held[idOf(h.Topic, h.Partition)] = h
	}
	sources := make([]*source, len(orders)) // nil if the chain couldn't be copied
	layouts := make([][]placed, len(orders))
	for i, order := range orders {
		h, leads := held[order.Partition]
		if !leads {
			continue
		}
		// Compaction spoils a view whose files aren't pinned yet, so make room for pinning the chain at once.
		if len(w.files) > w.mostFiles()/2 {
			if err := w.flush(); err != nil {
				return nil, err
			}
		}
		s := sourceOf(h)
		if _, ok := s.continues(chain{Extents: order.Extents}.tail()); !ok {
			continue
		}
		layouts[i], err = w.copyChain(s, order, order.Compare && s.Log.MayHaveGaps())
		if errors.Is(err, errCompacted) {
			layouts[i], err = w.copyChain(s, order, true)
		}
		if _, isUpload := errors.AsType[*ObjectError](err); isUpload || w.store.Context.Err() != nil {
			return nil, err
		}
		if err == nil {
			sources[i] = s
		} else if problem := s.problemOf(err); problem != "" {
			w.packs.cfg.Logger.Warn().Msg("the backup cannot read older records again: " + problem)
		}
	}
	if err := w.flush(); err != nil {
		return nil, err
	}
	for i, s := range sources {
		if s == nil {
			continue
		}
		if extents, err := s.extentsOf(layouts[i]); err == nil {
			done = append(done, rewritten{Order: i, Start: s.view.Start, Extents: extents})
		}
	}
	return done, nil
}

// oldExtent is an extent of the chain that is being rewritten.
type oldExtent struct {
	extent
	replace bool
	// now is what the log has from the previous extent's end to this one's. It is nil if the extent stays unexamined.
	now *pinned
}

// copyChain lays out the new chain. If it needs too many files for that, it uploads a part, and continues.
func (w *rewriter) copyChain(s *source, order chainOrder, comparesAll bool) (layout []placed, err error) {
	from := s.view.Start
	var part []oldExtent
	for i := (chain{Extents: order.Extents}).countUpTo(from); i < len(order.Extents); i++ {
		old := oldExtent{extent: order.Extents[i]}
		_, old.replace = slices.BinarySearch(order.Replace, i)
		if old.replace || comparesAll {
			old.now, err = w.pin(s, from, old.To)
			if err != nil {
				return nil, err
			}
		}
		part = append(part, old)
		from = old.To
		isFull := len(w.files) >= w.mostFiles()
		if !isFull && i < len(order.Extents)-1 {
			continue
		}
		if err := w.compare(part, comparesAll); err != nil {
			return nil, err
		}
		added, err := w.place(part, order.Merges)
		if err == nil && isFull {
			err = w.flush()
		}
		if err != nil {
			return nil, err
		}
		layout = append(layout, added...)
		part = nil
	}
	return layout, nil
}

// compare marks the examined extents that differ from the log for replacement.
func (w *rewriter) compare(part []oldExtent, comparesAll bool) error {
	for i, old := range part {
		if old.now == nil {
			continue
		}
		if err := w.store.Context.Err(); err != nil {
			return err
		}
		found, err := old.now.split(math.MaxInt64)
		if err != nil {
			return err
		}
		old.Object = object{}
		old.Position = 0
		if len(found) == 1 && found[0].extent == old.extent {
			continue
		}
		s := old.now.source
		isOnlyTrimmed := old.From < s.view.Start && !s.Log.MayHaveGaps()
		if !comparesAll && !isOnlyTrimmed {
			return errCompacted
		}
		part[i].replace = true
	}
	return nil
}

// place returns the extents that stay, and adds copies of the others to the packs. It merges neighboring copies.
func (w *rewriter) place(part []oldExtent, mayShare bool) (layout []placed, err error) {
	for len(part) > 0 {
		if !part[0].replace {
			layout = append(layout, placed{extent: part[0].extent})
			part = part[1:]
			continue
		}
		merged := &pinned{source: part[0].now.source, from: part[0].now.from}
		for ; len(part) > 0 && part[0].replace; part = part[1:] {
			merged.slices = append(merged.slices, part[0].now.slices...)
		}
		added, err := w.packs.add(merged, mayShare)
		if err != nil {
			return nil, err
		}
		layout = append(layout, added...)
	}
	return layout, nil
}

func (w *rewriter) mostFiles() int { return w.packs.cfg.Limits.RoundFiles / 4 }

// pin pins a range until the next flush.
func (w *rewriter) pin(s *source, from, to int64) (*pinned, error) {
	p, err := s.pin(from, to, new(unlimited))
	if err != nil {
		return nil, err
	}
	w.pins = append(w.pins, p)
	for _, slice := range p.slices {
		w.files[slice.File] = true
	}
	return p, nil
}

// flush uploads the packs, and closes their files.
func (w *rewriter) flush() error {
	defer w.release()
	neverUrgent := func() bool { return false }
	return w.packs.upload(w.store, 2, neverUrgent)
}

func (w *rewriter) release() {
	for _, p := range w.pins {
		p.release()
	}
	w.pins = nil
	clear(w.files)
	w.packs.packs = nil
	w.packs.shared = nil
}
