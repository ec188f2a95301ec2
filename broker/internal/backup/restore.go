package backup

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Target is a log to restore.
type Target struct {
	Topic     metadata.UUID
	Partition int32
	Log       *storage.Log
}

// Restore fills logs with their records as of this point, and syncs them. If it is interrupted, call it again, and it
// will continue where the logs end.
//
// progress is called with the bytes that are done and the total.
func (p *Point) Restore(targets []Target, progress func(done, total int64)) error {
	targets, err := p.restoreVaults(targets)
	if err != nil {
		return err
	}
	remaining := make([]chain, len(targets))
	var done, total int64
	for i, t := range targets {
		c := p.chains[idOf(t.Topic, t.Partition)]
		if err := prepareLog(t.Log, c); err != nil {
			return err
		}
		remaining[i].Extents = c.Extents[c.countUpTo(t.Log.EndOffset()):]
		total += c.bytes()
		done += c.bytes() - remaining[i].bytes()
	}
	progress(done, total)
	if err := p.store.readChains(remaining, func(i int, batches []byte) error {
		done += int64(len(batches))
		progress(done, total)
		return appendNew(targets[i].Log, batches)
	}); err != nil {
		return err
	}
	return p.store.each(len(targets), parallelReads, func(i int) error {
		t := targets[i]
		return finishLog(t.Log, p.chains[idOf(t.Topic, t.Partition)].Start)
	})
}

// prepareLog makes a log begin where a chain does, unless it already holds an intact part of the chain.
func prepareLog(log *storage.Log, c chain) error {
	first := c.Start
	if len(c.Extents) > 0 {
		first = min(first, c.Extents[0].From)
	}
	intact := log.Damaged() == nil && log.LostSegment() == nil && !log.Unlisted()
	if intact && log.EndOffset() >= first {
		return nil
	}
	return log.ResetTo(first)
}

// appendNew appends the batches that a log doesn't have yet.
func appendNew(log *storage.Log, batches []byte) error {
	for len(batches) > 0 && record.Batch(batches).NextOffset() <= log.EndOffset() {
		batches = batches[record.Batch(batches).Size():]
	}
	// A log begins a new segment only between appends, so no append may be larger than a segment.
	limit := log.Config().SegmentBytes
	for len(batches) > 0 {
		size := record.Batch(batches).Size()
		for size < len(batches) && int64(size+record.Batch(batches[size:]).Size()) <= limit {
			size += record.Batch(batches[size:]).Size()
		}
		if err := log.AppendFollower(batches[:size]); err != nil {
			return err
		}
		batches = batches[size:]
	}
	return nil
}

// finishLog makes a restored log durable, and sets its log start offset.
func finishLog(log *storage.Log, start int64) error {
	if err := log.Sync(); err != nil {
		return err
	}
	if err := log.AdvanceStart(start); err != nil {
		return err
	}
	return log.Trust() // any records that an interrupted restore had lost have been downloaded again
}

// vaultAttempts is how often a restore reads the vaults. A running cluster may replace their objects meanwhile.
const vaultAttempts = 10

// restoreVaults restores the targets that are vaults from the newest manifest, and returns the other targets.
func (p *Point) restoreVaults(targets []Target) (others []Target, err error) {
	previous := int64(0)
	for attempt := 1; ; attempt++ {
		newest, loadErr := p.store.loadNewest()
		if loadErr != nil {
			return nil, loadErr
		}
		if newest.Number == previous {
			return nil, err // the object is missing, and nothing has replaced it
		}
		others, err = p.restoreVaultsFrom(newest, targets)
		if !errors.Is(err, fs.ErrNotExist) || attempt == vaultAttempts {
			return others, err
		}
		previous = newest.Number
	}
}

func (p *Point) restoreVaultsFrom(newest *state, targets []Target) (others []Target, err error) {
	vaults := successions(newest.chains)
	for _, t := range targets {
		then := p.chains[idOf(t.Topic, t.Partition)]
		if !then.isVault() {
			others = append(others, t)
			continue
		}
		list := p.servingAndLater(vaults, t).chainsIn(newest.chains)
		// If the point has expired since it was opened, its retired chain may be gone, and a successor would be taken for it.
		if len(list) == 0 || p.Manifest < newest.Oldest {
			return nil, fmt.Errorf("the keys of vault %s have expired from the backup (%w): restore a later time", then.Vault.Topic, fs.ErrNotExist)
		}
		if err := t.Log.ResetTo(0); err != nil {
			return nil, err
		}
		if err := p.store.readPurged(list[0], list[1:], then.tail().End, func(batches []byte) error { return appendNew(t.Log, batches) }); err != nil {
			return nil, err
		}
		if err := finishLog(t.Log, min(then.Start, t.Log.EndOffset())); err != nil {
			return nil, err
		}
	}
	return others, nil
}

// servingAndLater returns the chain that has a vault's keys as of this point, followed by its successors.
func (p *Point) servingAndLater(vaults []succession, t Target) succession {
	for _, ids := range vaults {
		for i, id := range ids {
			if id.Topic == t.Topic && id.Index == t.Partition && p.Manifest < id.until() {
				return ids[i:]
			}
		}
	}
	return nil
}
