package quorum

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// damageAdvice is the remedy for metadata that can't be read. Copying another node's files would also copy its identity.
const damageAdvice = "if the other nodes are healthy and have replicas of all partitions, move this node's data directory " +
	"aside and start it with an empty one; otherwise, see \"Recover a lost quorum\" in docs/operations/brokers.md"

// readBytes is the size of the reads when the log is loaded.
const readBytes = 1 << 20

// disk is the durable state of a member. The entries since the last checkpoint are also in memory,
// in raft's MemoryStorage.
type disk struct {
	*raft.MemoryStorage
	fs  vfs.FS
	dir string
	log *storage.Log
	end *logEnd

	term, vote uint64 // the values last written to the quorum-state file
}

// openDisk opens or creates the directory. It returns the checkpoint from which to start.
func openDisk(cfg *Config) (*disk, *checkpoint, error) {
	if err := cfg.FS.MkdirAll(cfg.Dir); err != nil {
		return nil, nil, fmt.Errorf("quorum: %w", err)
	}
	if err := cfg.FS.SyncDir(path.Dir(cfg.Dir)); err != nil {
		return nil, nil, fmt.Errorf("quorum: %w", err)
	}
	if err := removeOrigin(cfg.FS, cfg.Dir); err != nil {
		return nil, nil, fmt.Errorf("quorum: %w", err)
	}
	start, damaged, err := newestCheckpoint(cfg.FS, cfg.Dir)
	if err != nil {
		return nil, nil, err
	}
	for _, err := range damaged {
		cfg.Logger.Warn().Err(err).Msg("a metadata checkpoint is damaged. Starting from the previous one. Check the disk")
	}
	if start == nil {
		if err := beginVotes(cfg); err != nil {
			return nil, nil, err
		}
	}
	switch {
	case start != nil:
	case cfg.Joining:
		start = &checkpoint{voters: &raftpb.ConfState{}}
	default:
		if start, err = bootstrap(cfg); err != nil {
			return nil, nil, err
		}
	}
	d := &disk{MemoryStorage: raft.NewMemoryStorage(), fs: cfg.FS, dir: cfg.Dir}
	if start.index > 0 {
		if err := d.MemoryStorage.ApplySnapshot(start.snapshot()); err != nil {
			return nil, nil, fmt.Errorf("quorum: checkpoint %s: %w", start.name(), err)
		}
	}
	d.log, err = openLog(storage.Env{FS: cfg.FS, Now: cfg.Now, Logger: cfg.Logger}, cfg.Dir, cfg.MaxEntryBytes)
	if err != nil {
		return nil, nil, fmt.Errorf("quorum: open metadata log: %w", err)
	}
	if err := d.log.Damaged(); err != nil {
		d.log.Close()
		return nil, nil, fmt.Errorf("quorum: the metadata log in %s is damaged: %w: %s", cfg.Dir, err, damageAdvice)
	}
	if err = d.load(start, Replica{cfg.NodeID, cfg.Directory}); err == nil {
		d.end, err = openLogEnd(cfg.FS, cfg.Dir)
	}
	if err != nil {
		d.log.Close()
		return nil, nil, err
	}
	return d, start, nil
}

// logName is the subdirectory with the entries.
const logName = Topic + "-0"

func openLog(env storage.Env, dir string, maxEntryBytes int) (*storage.Log, error) {
	cfg := storage.DefaultConfig()
	cfg.MaxBatchBytes = maxEntryBytes + record.HeaderSize + 64
	cfg.SegmentAge = math.MaxInt64 // never roll by age: raft's own entries have no timestamp, and would look old
	return storage.Open(env, path.Join(dir, logName), cfg)
}

func (d *disk) close() error { return errors.Join(d.log.Close(), d.end.file.Close()) }

// beginVotes creates quorum-state and the EndFile. They are written before the first checkpoint, so if a checkpoint
// exists and either file doesn't, that file has been lost.
func beginVotes(cfg *Config) error {
	if _, found, err := readVotes(cfg.FS, cfg.Dir); found || err != nil {
		return err
	}
	if err := vfs.ReplaceFile(cfg.FS, cfg.Dir, EndFile, encodeLogEnd(0)); err != nil {
		return err
	}
	return writeVotes(cfg.FS, cfg.Dir, 1, 0) // the term of the first checkpoint
}

// bootstrap writes the initial, empty checkpoint, which is identical on all initial voters. Its index is 1, because
// raft uses index 0 for an empty log.
func bootstrap(cfg *Config) (*checkpoint, error) {
	empty := Seed{End: 1, Epoch: 1, Voters: cfg.Voters}
	c := empty.checkpoint()
	slices.Sort(c.voters.Voters)
	return c, writeCheckpoint(cfg.FS, cfg.Dir, c)
}

// load reads the entries after the checkpoint into memory.
func (d *disk) load(start *checkpoint, self Replica) error {
	first := int64(start.index) // offset of the entry after the checkpoint
	had, knowsEnd, err := readLogEnd(d.fs, d.dir)
	if err != nil {
		return err
	}
	if have := uint64(max(first, d.log.EndOffset())); have < had {
		return fmt.Errorf("%w: its metadata log has %d entries, but had %d before", ErrOutdated, have, had)
	}
	replaced, err := d.replaced(start)
	if err != nil {
		return err
	}
	if replaced {
		if err := d.log.ResetTo(first); err != nil {
			return fmt.Errorf("quorum: start metadata log at %d: %w", first, err)
		}
	}
	if d.log.StartOffset() > first {
		return fmt.Errorf("quorum: metadata log starts at %d but the checkpoint ends at %d: %s", d.log.StartOffset(), first, damageAdvice)
	}
	entries, err := d.read(first, start.term)
	if err != nil {
		return err
	}
	if err := d.MemoryStorage.Append(entries); err != nil {
		return fmt.Errorf("quorum: load metadata log: %w", err)
	}
	state, found, err := readVotes(d.fs, d.dir)
	if err != nil {
		return err
	}
	term := start.term
	if len(entries) > 0 {
		term = max(term, entries[len(entries)-1].GetTerm())
	}
	alone := slices.Equal(start.voters.Voters, []uint64{self.raftID()}) && len(start.voters.VotersOutgoing) == 0 &&
		!slices.ContainsFunc(entries, func(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal })
	if !knowsEnd && !alone {
		return fmt.Errorf("%w: the file %s is missing or damaged, so the metadata log may have lost its last entries", ErrOutdated, EndFile)
	}
	if !found {
		if !alone { // without its last vote, this replica could vote twice in one term
			return fmt.Errorf("%w: the file %s with its last vote is missing", ErrOutdated, stateFile)
		}
		zero := uint64(0)
		state = &raftpb.HardState{Term: &term, Vote: &zero}
	} else if state.GetTerm() < term {
		return fmt.Errorf("quorum: %s says term %d but the log has term %d: %s", stateFile, state.GetTerm(), term, damageAdvice)
	}
	d.term = state.GetTerm()
	d.vote = state.GetVote()
	// Only the checkpoint is known to be committed. Raft will work out which of the later entries are.
	state.Commit = &start.index
	return d.SetHardState(state)
}

// replaced reports whether the log must be reset because it doesn't continue from the checkpoint. This happens if the
// log is new, or if the node crashed while installing a checkpoint from the leader.
func (d *disk) replaced(start *checkpoint) (bool, error) {
	first := int64(start.index)
	if d.log.EndOffset() < first {
		return true, nil
	}
	if d.log.StartOffset() >= first || start.index < 2 {
		return false, nil
	}
	entries, err := d.log.Read(nil, first-1, first, readBytes, true)
	if err != nil {
		return false, fmt.Errorf("quorum: read metadata log at %d: %w", first-1, err)
	}
	last, _, err := record.Parse(entries)
	if err != nil {
		return false, fmt.Errorf("quorum: metadata log at %d: %w", first-1, err)
	}
	return uint64(last.LeaderEpoch()) != start.term, nil
}

// read returns the entries starting at offset. term is the previous entry's term. On error, read also returns the
// entries that precede the damage.
func (d *disk) read(offset int64, term uint64) ([]*raftpb.Entry, error) {
	var entries []*raftpb.Entry
	var buffer []byte
	for end := d.log.EndOffset(); offset < end; {
		var err error
		buffer, err = d.log.Read(buffer[:0], offset, end, readBytes, true)
		if err != nil {
			return entries, fmt.Errorf("quorum: read metadata log at %d: %w", offset, err)
		}
		for rest := buffer; len(rest) > 0; {
			var batch record.Batch
			if batch, rest, err = record.Parse(rest); err != nil {
				return entries, fmt.Errorf("quorum: metadata log at %d: %w", offset, err)
			}
			if err := batch.Validate(); err != nil {
				return entries, fmt.Errorf("quorum: the metadata log is damaged at %d: %w: %s", offset, err, damageAdvice)
			}
			if batch.BaseOffset() < offset {
				continue
			}
			if batch.BaseOffset() != offset {
				return entries, fmt.Errorf("%w: offset %d, expected %d", errBadEntry, batch.BaseOffset(), offset)
			}
			entry, err := entryOf(batch)
			if err != nil {
				return entries, err
			}
			// A batch's checksum doesn't cover its epoch, so at least check that epochs never decrease.
			if entry.GetTerm() < term {
				return entries, fmt.Errorf("%w: offset %d has epoch %d after %d: the log is damaged", errBadEntry, offset, entry.GetTerm(), term)
			}
			term = entry.GetTerm()
			entries = append(entries, entry)
			offset++
		}
	}
	return entries, nil
}

// saveState makes the term and vote durable. Call it before install and save, because a node refuses to start if its
// log has a newer term than the saved one.
func (d *disk) saveState(state *raftpb.HardState) error {
	if state == nil {
		return nil
	}
	if state.GetTerm() != d.term || state.GetVote() != d.vote {
		if err := writeVotes(d.fs, d.dir, state.GetTerm(), state.GetVote()); err != nil {
			return err
		}
		d.term = state.GetTerm()
		d.vote = state.GetVote()
	}
	return d.SetHardState(state)
}

// save makes entries durable.
func (d *disk) save(entries []*raftpb.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	if first := int64(entries[0].GetIndex()) - 1; first < d.log.EndOffset() {
		if err := d.end.lower(uint64(first)); err != nil {
			return err
		}
		if err := d.truncate(first); err != nil {
			return fmt.Errorf("quorum: truncate metadata log to %d: %w", first, err)
		}
	}
	var batches []byte
	for _, e := range entries {
		batches = append(batches, batchOf(e)...)
	}
	if err := d.log.AppendFollower(batches); err != nil {
		return fmt.Errorf("quorum: append to metadata log: %w", err)
	}
	if err := d.log.Sync(); err != nil {
		return fmt.Errorf("quorum: sync metadata log: %w", err)
	}
	if err := d.end.set(uint64(d.log.EndOffset())); err != nil {
		return err
	}
	return d.MemoryStorage.Append(entries)
}

// truncate removes the entries at and after offset.
//
// Truncating reads the whole segment, so it may find damage in entries older than the checkpoint, which are never
// read at startup. Those entries aren't needed and the newer ones are in memory, so truncate then rewrites the log.
// If a crash interrupts the rewrite, the EndFile reveals that entries are missing.
func (d *disk) truncate(offset int64) error {
	if err := d.log.TruncateTo(offset); !errors.Is(err, storage.ErrDamaged) {
		return err
	}
	snapshot, err := d.Snapshot()
	if err != nil {
		return err
	}
	start := snapshot.GetMetadata().GetIndex()
	kept, err := d.Entries(start+1, uint64(offset)+1, math.MaxUint64)
	if err != nil {
		return err
	}
	if err := d.log.ResetTo(int64(start)); err != nil {
		return err
	}
	for _, e := range kept {
		if err := d.log.AppendFollower(batchOf(e)); err != nil {
			return err
		}
	}
	return nil
}

// install replaces the whole log with a checkpoint from the leader.
func (d *disk) install(s *raftpb.Snapshot) error {
	c := checkpointOf(s)
	if err := d.end.lower(c.index); err != nil {
		return err
	}
	if err := writeCheckpoint(d.fs, d.dir, c); err != nil {
		return err
	}
	if err := d.log.ResetTo(int64(c.index)); err != nil {
		return fmt.Errorf("quorum: reset metadata log to %d: %w", c.index, err)
	}
	if err := d.end.set(c.index); err != nil {
		return err
	}
	return d.MemoryStorage.ApplySnapshot(s)
}

// compact writes a checkpoint at an applied index, and discards old entries. On disk, it keeps the entries since the
// previous checkpoint. In memory, it retains up to keep entries that precede the new checkpoint.
func (d *disk) compact(index uint64, voters *raftpb.ConfState, state []byte, keep int) error {
	snapshot, err := d.CreateSnapshot(index, voters, state)
	if err != nil {
		return fmt.Errorf("quorum: checkpoint at %d: %w", index, err)
	}
	if err := writeCheckpoint(d.fs, d.dir, checkpointOf(snapshot)); err != nil {
		return err
	}
	oldest, err := pruneCheckpoints(d.fs, d.dir)
	if err != nil {
		return err
	}
	if err := d.log.AdvanceStart(int64(oldest)); err != nil {
		return fmt.Errorf("quorum: forget metadata before %d: %w", oldest, err)
	}
	return d.forget(index, keep)
}

// maxKeptBytes limits the size of the entries that stay in memory after a checkpoint.
const maxKeptBytes = 16 << 20

// forget drops the entries up to index from memory. The keep argument says how many of the newest to retain.
func (d *disk) forget(index uint64, keep int) error {
	first, err := d.FirstIndex()
	if err != nil {
		return err
	}
	bytes := 0
	for at := index; at >= first; at-- {
		entries, err := d.Entries(at, at+1, math.MaxUint64)
		if err != nil {
			return fmt.Errorf("quorum: entry %d: %w", at, err)
		}
		bytes += len(entries[0].GetData())
		if index-at >= uint64(keep) || bytes > maxKeptBytes {
			return d.MemoryStorage.Compact(at)
		}
	}
	return nil
}
