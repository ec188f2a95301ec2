package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// A vault (see package personal) is a topic of encryption keys, and erasing a person must remove the person's key from
// the backup too. That needs four exceptions to the usual rules:
//
//   - A vault's batches go into their own objects, from the first key on. Packs stay for a day or for years, but a vault
//     object is deleted as soon as the two newest manifests don't need it.
//   - The coordinator regularly purges the vault: it copies the chain without the erased keys. It reads the bucket
//     rather than the leader's log, because compaction may remove a key only just before its deadline, and because the
//     topic may have been deleted since.
//   - A restore to any point reads the vault's chain in the newest manifest. It leaves out the keys that were created
//     after that point, and applies all erasures.
//   - A chain follows only one history. When the topic is deleted, or a restored cluster takes the backup over, the
//     chain is retired: it stays for the earlier points, under a key that has the number of the first manifest without
//     it. A later chain of the same topic name is its successor, whose erasures apply to it too.
//
// For example, Ada gets a key at 10:05, and the cluster is then restored to 10:00. There, Ada gets a second key. A restore
// to 10:10 in the old history has only her first key, and a restore of the new history has only her second. If she is
// erased in the new history, both keys leave the bucket.

// vault is the part of a chain's state that concerns erasure.
type vault struct {
	_     struct{} `cbor:",toarray"`
	Topic string
	// PurgeEvery is the topic's max.compaction.lag.ms, or 0 if the partition isn't a vault.
	PurgeEvery time.Duration
	// PurgedAt is the time of the cut at the last purge, in ms since 1970. Unpurged is true if records were added since.
	PurgedAt int64
	Unpurged bool
}

const (
	// purgesPerDeadline follows from package personal, which sets max.compaction.lag.ms to a quarter of its deadline.
	purgesPerDeadline = 4
	// maxPurgeInterval applies if a vault's topic has lost its max.compaction.lag.ms.
	maxPurgeInterval = 7 * 24 * time.Hour
)

// abandoned is the [vault.PurgedAt] of a chain whose objects have been given up. See [coordinator.abandonDamaged].
const abandoned = -1

func (c chain) isVault() bool     { return c.Vault.PurgeEvery > 0 }
func (c chain) isAbandoned() bool { return c.Vault.PurgedAt == abandoned }

// retire retires a vault's chain as of a manifest.
func retire(chains map[partitionID]chain, id partitionID, manifest int64) {
	c := chains[id]
	delete(chains, id)
	id.Retired = manifest
	chains[id] = c
}

// until returns the number of the first manifest that a chain doesn't serve.
func (p partitionID) until() int64 { return cmp.Or(p.Retired, math.MaxInt64) }

// succession lists the chains that one vault has had, oldest first. Only the last one can be unretired.
type succession []partitionID

// successions groups the vaults' chains by topic name and partition.
func successions(chains map[partitionID]chain) (all []succession) {
	index := map[metadata.TopicPartition]int{}
	for _, id := range sortedIDs(chains) {
		if !chains[id].isVault() {
			continue
		}
		name := metadata.TopicPartition{Topic: chains[id].Vault.Topic, Partition: id.Index}
		if _, seen := index[name]; !seen {
			index[name] = len(all)
			all = append(all, nil)
		}
		all[index[name]] = append(all[index[name]], id)
	}
	for _, ids := range all {
		slices.SortStableFunc(ids, func(a, b partitionID) int { return cmp.Compare(a.until(), b.until()) })
	}
	return all
}

func (ids succession) chainsIn(chains map[partitionID]chain) (list []chain) {
	for _, id := range ids {
		list = append(list, chains[id])
	}
	return list
}

func isSecret(r *record.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == entityinfo.HeaderSecret })
}

// hasSecrets reports whether a range contains an erasable key. It only reads the logs of topics that promise to remove
// records in time, as every vault's topic does.
func (p *pinned) hasSecrets() (found bool, err error) {
	if cfg := p.source.Log.Config(); !cfg.RemovesInTime() {
		return false, nil
	}
	var readErr error
	err = p.scan(func(_ record.Batch, content filePart) {
		if found || readErr != nil {
			return
		}
		var batch record.Batch
		if batch, readErr = content.read(); readErr != nil {
			return
		}
		_ = batch.Iterate(func(r *record.Record) error { // a vault never writes a batch that can't be decoded
			found = found || isSecret(r)
			return nil
		})
	})
	return found, cmp.Or(err, readErr)
}

// eachPlainRecord visits a vault's records that have no secret. They are the erasures, tombstones and heartbeats.
func (s Store) eachPlainRecord(c chain, visit func(*record.Record)) error {
	return s.readChain(c, func(batches []byte) error {
		return eachBatch(batches, func(b record.Batch) error {
			return b.Iterate(func(r *record.Record) error {
				if !b.IsControl() && !isSecret(r) {
					visit(r)
				}
				return nil
			})
		})
	})
}

// readPurged passes the batches of a vault's chain to visit, followed by the erasures that only its successors have. It
// leaves out the erased keys, the keys at or after the offset keysBelow, and the other records that have been
// superseded. The data is valid only during the call.
func (s Store) readPurged(c chain, successors []chain, keysBelow int64, visit func(batches []byte) error) error {
	latest := map[string]int64{} // the last offset of each record key
	if err := s.eachPlainRecord(c, func(r *record.Record) { latest[string(r.Key)] = r.Offset }); err != nil {
		return err
	}
	// Each inherited erasure gets its own batch. So if two brokers restore the vault at different times, one log is a
	// prefix of the other.
	var inherited []byte
	next := c.tail().End
	for _, successor := range successors {
		if err := s.eachPlainRecord(successor, func(r *record.Record) {
			_, known := latest[string(r.Key)]
			if !known && r.Value != nil && bytes.HasPrefix(r.Key, []byte(entityinfo.VaultErased)) {
				latest[string(r.Key)] = next
				inherited = append(inherited, batchOf(r, next, c.tail().Epoch)...)
				next++
			}
		}); err != nil {
			return err
		}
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
	if err := s.readChain(c, func(batches []byte) error {
		kept = kept[:0]
		if err := eachBatch(batches, func(b record.Batch) (err error) {
			kept, err = appendFiltered(kept, b, keeps, b.NextOffset() == end)
			return err
		}); err != nil {
			return err
		}
		return visit(kept)
	}); err != nil {
		return err
	}
	return visit(inherited)
}

// batchOf returns a batch with a copy of one record.
func batchOf(r *record.Record, offset int64, epoch int32) record.Batch {
	builder := record.NewBuilder(record.CodecNone)
	builder.Append(r.Timestamp, r.Key, r.Value, nil)
	batch := record.Batch(builder.Build(nil))
	batch.SetBaseOffset(offset)
	batch.SetLeaderEpoch(epoch)
	return batch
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

// needsPurge reports whether a vault's chain should be purged at the given time.
func (c chain) needsPurge(now time.Time, limits *Limits) bool {
	isDue := now.Sub(time.UnixMilli(c.Vault.PurgedAt)).Abs() >= c.Vault.PurgeEvery
	// The records from before the first key are in packs, and would keep other partitions' deleted records in the bucket.
	usesPack := len(c.Extents) > 0 && !c.Extents[0].Object.Vault
	return c.Vault.Unpurged && (isDue || usesPack || len(c.Extents) > limits.SmallExtents)
}

// purgeVaults purges the vaults that are due. If that fails for a vault, none of its chains counts as purged, because each
// one's erasures must still reach the earlier ones.
func (c *coordinator) purgeVaults(chains map[partitionID]chain, h header) (failure error) {
	for _, ids := range successions(chains) {
		ids = slices.DeleteFunc(ids, func(id partitionID) bool { return chains[id].isAbandoned() })
		list := ids.chainsIn(chains)
		if !slices.ContainsFunc(list, func(v chain) bool { return v.needsPurge(time.UnixMilli(h.Time), &c.cfg.Limits) }) {
			continue
		}
		c.session.vaultsSwept = false
		if err := c.purgeAll(list, h); err != nil {
			c.noteIfLost(err)
			// A restore that is waiting for the operator to put objects back has no restorable manifest yet.
			if _, isLost := asDamage(err); isLost && h.Restorable {
				c.abandonDamaged(ids, chains)
			}
			failure = fmt.Errorf("cannot remove the erased keys of %s: %w", list[0].Vault.Topic, err)
			continue
		}
		for i, id := range ids {
			chains[id] = list[i]
		}
	}
	return failure
}

// abandonDamaged gives up a vault's retired chains up to the last damaged one. No leader can repair that chain, and any key in
// it or before it may have been erased in the damaged part. So none of them can be restored or purged, and their keys can
// leave the bucket only together with their objects. The chains stay listed, so that a restore reports the loss.
func (c *coordinator) abandonDamaged(ids succession, chains map[partitionID]chain) {
	var lost []string
	for _, id := range slices.Backward(ids) {
		v := chains[id]
		if len(lost) == 0 && id.Retired > 0 {
			lost, _ = c.cfg.store(c.cfg.Context).findLost(v.Extents) // the next purge tries again
		}
		if len(lost) > 0 {
			v.Vault.PurgedAt = abandoned
			v.Vault.Unpurged = false
			chains[id] = v
			c.cfg.Logger.Error().Str("topic", v.Vault.Topic).Str("lost", lost[0]).Str("backup", c.cfg.URL).
				Msg("deleting the backup of a deleted or restored vault, because it is damaged and may hold erased keys. Its instants will need an export of the vault")
		}
	}
}

// publishSpare repeats the newest state in a complete manifest. That must happen before replaced vault objects are deleted.
//
// Suppose that manifest 120 has purged a vault. If 110 were lost, restores would fall back on 109, whose vault objects are gone.
// With the spare 121, they don't need 110. And if 121 is lost, they fall back on 120.
func (c *coordinator) publishSpare(cut time.Time) error {
	n := c.session
	h := c.nextHeader(cut)
	h.Base = h.Number
	n.needsSpare = false
	return c.publish(n.state.manifestFor(h, n.state.image, n.state.chains))
}

// purgeAll replaces each chain of a succession with a purged copy.
func (c *coordinator) purgeAll(list []chain, h header) (err error) {
	for i := range list {
		v := &list[i]
		v.Extents, err = c.purge(*v, list[i+1:], h.Number)
		if err != nil {
			return err
		}
		v.Vault.PurgedAt = h.Time
		v.Vault.Unpurged = false
	}
	return nil
}

// purge copies a vault's chain to new objects, without its erased keys.
func (c *coordinator) purge(v chain, successors []chain, manifest int64) (extents []extent, err error) {
	store := c.anchoredStore()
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
	if err := store.readPurged(v, successors, v.tail().End, func(batches []byte) error {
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

// erasureDue returns [health.Backup.ErasureDue], given that the state has all records up to cut. A deadline is never
// shorter than maxAge, the time that a healthy backup may need.
func (s *state) erasureDue(cut time.Time, maxAge time.Duration) (due time.Time, hasVault bool) {
	for _, c := range s.chains {
		if !c.isVault() {
			continue
		}
		erasedUpTo := cut
		if c.Vault.Unpurged {
			erasedUpTo = time.UnixMilli(c.Vault.PurgedAt)
		}
		deadline := erasedUpTo.Add(max(purgesPerDeadline*c.Vault.PurgeEvery, maxAge))
		if !hasVault || deadline.Before(due) {
			due = deadline
		}
		hasVault = true
	}
	return due, hasVault
}
