package backup

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/entity/entityinfo"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A vault (see package personal) is a topic of encryption keys, and erasing a person must remove the person's key from
// the backup too. That needs three exceptions to the usual rules:
//
//   - A vault's batches go into their own objects, from the first key on. Packs stay for a day or for years, but a vault
//     object is deleted as soon as the newest manifest doesn't need it.
//   - The coordinator regularly purges the vault: it copies the chain without the erased keys. It reads the bucket
//     rather than the leader's log, because compaction may remove a key only just before its deadline, and because the
//     topic may have been deleted since.
//   - A restore to any point reads the vault's newest chain. It leaves out the keys that were created after that point,
//     and applies all erasures.

// vault is the part of a chain's state that concerns erasure.
type vault struct {
	_ struct{} `cbor:",toarray"`
	// PurgeEvery is the topic's max.compaction.lag.ms, or 0 if the partition isn't a vault.
	PurgeEvery time.Duration
	// PurgedAt is the time of the cut at the last purge, in ms since 1970. Unpurged is true if records were added since.
	PurgedAt int64
	Unpurged bool
	// DeletedAt is the number of the first manifest without the topic, or 0.
	DeletedAt int64
}

const (
	// purgesPerDeadline follows from package personal, which sets max.compaction.lag.ms to a quarter of its deadline.
	purgesPerDeadline = 4
	// minErasureTime is the shortest deadline that we alert on. Brokers can't reliably meet a shorter one either.
	minErasureTime = time.Minute
	// maxPurgeInterval applies if a vault's topic has lost its max.compaction.lag.ms.
	maxPurgeInterval = 7 * 24 * time.Hour
)

func (c chain) isVault() bool { return c.Vault.PurgeEvery > 0 }

func isSecret(r *record.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == entityinfo.HeaderSecret })
}

// hasSecrets reports whether a range contains an erasable key. It only reads the logs of topics that promise to remove
// records in time, as every vault's topic does.
func (p *pinned) hasSecrets() (found bool, err error) {
	if cfg := p.source.Log.Config(); !cfg.RemovesInTime() {
		return false, nil
	}
	next := p.from
	var batch record.Batch
	for _, slice := range p.slices {
		err := slice.Scan(next, func(header record.Batch, position int64) error {
			next = header.NextOffset()
			if found {
				return nil
			}
			batch = slices.Grow(batch[:0], header.Size())[:header.Size()]
			if err := vfs.ReadFull(slice.File, batch, position); err != nil {
				return err
			}
			_ = batch.Iterate(func(r *record.Record) error { // a vault never writes a batch that can't be decoded
				found = found || isSecret(r)
				return nil
			})
			return nil
		})
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// readPurged passes a vault's batches to visit, without the erased keys, the keys at or after the offset keysBelow, and
// the other records that have been superseded. The data is valid only during the call.
func (s Store) readPurged(c chain, keysBelow int64, visit func(batches []byte) error) error {
	// Only the records without a secret need to be indexed. They are the erasures, tombstones and heartbeats.
	latest := map[string]int64{}
	if err := s.readChain(c, func(batches []byte) error {
		return eachBatch(batches, func(b record.Batch) error {
			return b.Iterate(func(r *record.Record) error {
				if !b.IsControl() && !isSecret(r) {
					latest[string(r.Key)] = r.Offset
				}
				return nil
			})
		})
	}); err != nil {
		return err
	}
	keeps := func(r *record.Record) bool {
		if latest[string(r.Key)] > r.Offset {
			return false
		}
		if !isSecret(r) {
			return true
		}
		_, erased := latest[entityinfo.VaultErased+entityinfo.OwnerOfSecret(string(r.Key))]
		return !erased && r.Offset < keysBelow
	}
	end := c.tail().End
	var kept []byte
	return s.readChain(c, func(batches []byte) error {
		kept = kept[:0]
		if err := eachBatch(batches, func(b record.Batch) (err error) {
			kept, err = appendFiltered(kept, b, keeps, b.NextOffset() == end)
			return err
		}); err != nil {
			return err
		}
		return visit(kept)
	})
}

// appendFiltered appends the records of b that keeps accepts. If there are none, it appends an empty batch only if b is
// the last batch, which marks the end of the log.
func appendFiltered(dst []byte, b record.Batch, keeps func(*record.Record) bool, isLast bool) ([]byte, error) {
	var keep []bool
	if err := b.Iterate(func(r *record.Record) error {
		keep = append(keep, b.IsControl() || keeps(r))
		return nil
	}); err != nil {
		return dst, err
	}
	switch {
	case !slices.Contains(keep, true) && !isLast:
		return dst, nil
	case !slices.Contains(keep, false):
		return append(dst, b...), nil
	}
	return b.Filter(dst, record.MaxRecordsBytes, -1, func(i int) bool { return keep[i] })
}

// purgeVaults purges the vaults that are due. If one fails, its chain stays as it is.
func (c *coordinator) purgeVaults(chains map[partitionID]chain, h header) (failure error) {
	for _, id := range sortedIDs(chains) {
		v := chains[id]
		overdue := time.UnixMilli(h.Time).Sub(time.UnixMilli(v.Vault.PurgedAt)).Abs() >= v.Vault.PurgeEvery
		fragmented := len(v.Extents) > c.cfg.Limits.SmallExtents
		if !v.Vault.Unpurged || (!overdue && !fragmented) {
			continue
		}
		purged, err := c.purge(v, h.Number)
		if err != nil {
			failure = fmt.Errorf("cannot remove erased keys: %w", err)
			continue
		}
		v.Extents = purged
		v.Vault.PurgedAt = h.Time
		v.Vault.Unpurged = false
		chains[id] = v
		c.session.vaultsSwept = false
	}
	return failure
}

// purge copies a vault's chain to new objects, without its erased keys.
func (c *coordinator) purge(v chain, manifest int64) (extents []extent, err error) {
	store := c.cfg.store(c.cfg.Context)
	var content []byte
	flush := func() error {
		if len(content) == 0 {
			return nil
		}
		o, err := newObject(manifest, true, c.cfg.Random)
		if err != nil {
			return err
		}
		o.Size = int64(len(content))
		e := extent{Object: o}
		if err := eachBatch(content, func(b record.Batch) error {
			e.add(b)
			return nil
		}); err != nil {
			return err
		}
		extents = append(extents, e)
		err = store.upload(o, bytes.NewReader(content))
		content = nil
		return err
	}
	if err := store.readPurged(v, v.tail().End, func(batches []byte) error {
		content = append(content, batches...)
		if int64(len(content)) < c.cfg.Limits.ExtentBytes/4 {
			return nil
		}
		return flush()
	}); err != nil {
		return nil, err
	}
	err = flush()
	return extents, err
}

// erasureDue returns [health.Backup.ErasureDue], given that the state has all records up to cut.
func (s *state) erasureDue(cut time.Time) (due time.Time, hasVault bool) {
	for _, c := range s.chains {
		if !c.isVault() {
			continue
		}
		erasedUpTo := cut
		if c.Vault.Unpurged {
			erasedUpTo = time.UnixMilli(c.Vault.PurgedAt)
		}
		deadline := erasedUpTo.Add(max(purgesPerDeadline*c.Vault.PurgeEvery, minErasureTime))
		if !hasVault || deadline.Before(due) {
			due = deadline
		}
		hasVault = true
	}
	return due, hasVault
}
