package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// This file reads the files of a stopped member, for package recovery.

// Salvaged is what can be read from the directory of a stopped member.
type Salvaged struct {
	Replica Replica
	Cluster string
	Log
	// Defect says why the member can't continue in its old quorum. It is nil if the directory is intact.
	Defect error
}

// Log is the content of a metadata log.
type Log struct {
	// Snapshot is the state in the newest intact checkpoint, and Entries are the proposals that follow it. The last
	// entries may or may not have been committed: the directory doesn't say.
	Snapshot []byte
	Entries  []Entry
	// End is the offset after the last readable entry, and LastEpoch is that entry's epoch. Both are 0 if the member
	// has never received any metadata.
	End       int64
	LastEpoch int32
	// Seats lists the voters as of End, plus placeholders for lost voters that may return (see seats.go). It is sorted by
	// node.
	Seats []Replica
}

// Compare orders logs as a raft election does. The greater log contains every entry that the other one knows to be committed.
func (l *Log) Compare(other *Log) int {
	return cmp.Or(cmp.Compare(l.LastEpoch, other.LastEpoch), cmp.Compare(l.End, other.End))
}

// Salvage reads as much as it can from dir. It needs the member's identity and an intact checkpoint, and reports any
// other damage in [Salvaged.Defect]. As at a normal startup, a write that a crash left unfinished is discarded.
func Salvage(env storage.Env, dir string) (*Salvaged, error) {
	formation, found, err := readFormation(env.FS, dir)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("quorum: %s: %w", path.Join(dir, formationFile), fs.ErrNotExist)
	}
	s := &Salvaged{Replica: Replica{formation.Node, formation.Directory}, Cluster: formation.Cluster}
	if origin, found, err := readOrigin(env.FS, dir); found || err != nil {
		s.Log = origin
		s.Defect = errors.New("recovered before, but not started since")
		return s, err
	}
	start, _, err := newestCheckpoint(env.FS, dir)
	if err != nil || start == nil {
		return s, err
	}
	s.Snapshot = start.state
	s.End = int64(start.index)
	s.LastEpoch = int32(start.term)
	seats := seatSet{}
	for _, r := range seatsOf(start.voters) {
		seats[r] = true
	}

	entries, damage := readableEntries(env, dir, start)
	for _, e := range entries {
		if err := s.add(e, seats); err != nil {
			return nil, err
		}
	}
	s.Seats = seats.sorted()
	s.Defect = cmp.Or(damage, checkPromises(env.FS, dir, s.End), OutdatedMark(env.FS, dir))
	return s, nil
}

// readableEntries returns the entries after a checkpoint, up to the first damage.
func readableEntries(env storage.Env, dir string, start *checkpoint) (entries []*raftpb.Entry, damage error) {
	log, err := openLog(env, dir, defaultMaxEntryBytes)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	d := &disk{log: log}
	if replaced, err := d.replaced(start); replaced || err != nil {
		return nil, cmp.Or(log.Damaged(), err)
	}
	entries, err = d.read(int64(start.index), start.term)
	return entries, cmp.Or(log.Damaged(), err)
}

// checkPromises returns an error if a member may have forgotten its vote, or entries that it has acknowledged.
func checkPromises(disk vfs.FS, dir string, end int64) error {
	_, hasVotes, votesErr := readVotes(disk, dir)
	acknowledged, hasEnd, endErr := readLogEnd(disk, dir)
	switch {
	case votesErr != nil || !hasVotes:
		return fmt.Errorf("the file %s is missing or damaged", stateFile)
	case endErr != nil || !hasEnd:
		return fmt.Errorf("the file %s is missing or damaged", EndFile)
	case int64(acknowledged) > end:
		return fmt.Errorf("the metadata log has lost its last %d entries", int64(acknowledged)-end)
	}
	return nil
}

// add appends one raft entry to the salvaged log.
func (l *Log) add(e *raftpb.Entry, seats seatSet) error {
	l.End = int64(e.GetIndex())
	l.LastEpoch = int32(e.GetTerm())
	if e.GetType() != raftpb.EntryNormal {
		return seats.apply(e)
	}
	if len(e.GetData()) == 0 { // a leader change
		return nil
	}
	r, err := onlyRecord(e.GetData())
	if err != nil {
		return fmt.Errorf("quorum: entry %d: %w", e.GetIndex(), err)
	}
	l.Entries = append(l.Entries, Entry{Offset: l.End - 1, Epoch: l.LastEpoch, Timestamp: r.Timestamp, Value: r.Value})
	return nil
}

// seatSet tracks which replicas hold a seat as voter changes are replayed.
type seatSet map[Replica]bool

func (s seatSet) apply(e *raftpb.Entry) error {
	change, err := decodeVoterChange(e)
	if err != nil {
		return err
	}
	for _, single := range change.AsV2().GetChanges() {
		r := replicaOf(single.GetNodeId())
		if single.GetType() == raftpb.ConfChangeAddNode {
			s[r] = true
		} else {
			delete(s, r)
		}
	}
	return nil
}

func (s seatSet) sorted() []Replica {
	return slices.SortedFunc(maps.Keys(s), func(a, b Replica) int { return cmp.Compare(a.Node, b.Node) })
}
