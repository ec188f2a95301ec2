package quorum

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	checkpointSuffix = ".checkpoint"
	// keptCheckpoints is the number of checkpoints to keep on disk. The older one is the fallback if the newest is
	// damaged.
	keptCheckpoints = 2
)

// checkpoint is a snapshot on disk. It includes all entries up to index.
type checkpoint struct {
	index, term uint64
	voters      *raftpb.ConfState
	state       []byte
}

func (c *checkpoint) name() string {
	return fmt.Sprintf("%020d-%010d%s", c.index, c.term, checkpointSuffix)
}

func (c *checkpoint) snapshot() *raftpb.Snapshot {
	return &raftpb.Snapshot{
		Data:     c.state,
		Metadata: &raftpb.SnapshotMetadata{Index: &c.index, Term: &c.term, ConfState: c.voters},
	}
}

func checkpointOf(s *raftpb.Snapshot) *checkpoint {
	m := s.GetMetadata()
	return &checkpoint{index: m.GetIndex(), term: m.GetTerm(), voters: raftpb.EnsureConfState(m.GetConfState()), state: s.GetData()}
}

// encode encodes the checkpoint as two batches: the voters and the state.
func (c *checkpoint) encode() ([]byte, error) {
	voters, err := proto.Marshal(c.voters)
	if err != nil {
		return nil, fmt.Errorf("quorum: encode voters: %w", err)
	}
	first := record.Batch(newControlBatch(controlConfState, voters))
	second := record.Batch(newEntryBatch(c.state, 0))
	for i, b := range []record.Batch{first, second} {
		b.SetBaseOffset(int64(i))
		b.SetLeaderEpoch(int32(c.term))
	}
	return append(first, second...), nil
}

// decodeCheckpoint decodes a checkpoint file. The index and term come from the file's name.
func decodeCheckpoint(name string, data []byte) (*checkpoint, error) {
	c := &checkpoint{voters: &raftpb.ConfState{}}
	if _, err := fmt.Sscanf(name, "%020d-%010d"+checkpointSuffix, &c.index, &c.term); err != nil {
		return nil, fmt.Errorf("quorum: checkpoint name %q: %w", name, err)
	}
	first, rest, err := record.Parse(data)
	if err != nil {
		return nil, fmt.Errorf("quorum: checkpoint %s: %w", name, err)
	}
	second, rest, err := record.Parse(rest)
	if err != nil {
		return nil, fmt.Errorf("quorum: checkpoint %s: %w", name, err)
	}
	if err := errors.Join(first.Validate(), second.Validate()); err != nil {
		return nil, fmt.Errorf("quorum: checkpoint %s: %w", name, err)
	}
	kind, voters, err := controlOf(first)
	if err != nil || kind != controlConfState || len(rest) != 0 || second.IsControl() {
		return nil, fmt.Errorf("quorum: checkpoint %s: %w", name, errors.Join(errBadEntry, err))
	}
	if err := proto.Unmarshal(voters, c.voters); err != nil {
		return nil, fmt.Errorf("quorum: checkpoint %s: voters: %w", name, err)
	}
	state, err := onlyRecord(second)
	c.state = state.Value
	return c, err
}

// writeCheckpoint writes a checkpoint durably.
func writeCheckpoint(disk vfs.FS, dir string, c *checkpoint) error {
	data, err := c.encode()
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(disk, dir, c.name(), data)
}

// checkpointNames returns the checkpoints in dir, oldest first. It removes incomplete files.
func checkpointNames(disk vfs.FS, dir string) ([]string, error) {
	names, err := disk.List(dir)
	if err != nil {
		return nil, fmt.Errorf("quorum: list %s: %w", dir, err)
	}
	var found []string
	for _, name := range names {
		switch {
		case strings.HasSuffix(name, vfs.TemporarySuffix):
			if err := disk.Remove(path.Join(dir, name)); err != nil {
				return nil, fmt.Errorf("quorum: remove interrupted write: %w", err)
			}
		case strings.HasSuffix(name, checkpointSuffix):
			found = append(found, name) // List sorts the names, which are padded with zeros
		}
	}
	return found, nil
}

// newestCheckpoint returns the newest valid checkpoint, or nil if there are no checkpoints. It also returns an error
// for each newer checkpoint that it had to skip.
func newestCheckpoint(disk vfs.FS, dir string) (c *checkpoint, damaged []error, err error) {
	names, err := checkpointNames(disk, dir)
	if err != nil {
		return nil, nil, err
	}
	for i := len(names) - 1; i >= 0; i-- {
		data, err := vfs.ReadFile(disk, path.Join(dir, names[i]))
		if err == nil {
			c, err = decodeCheckpoint(names[i], data)
		}
		if err == nil {
			return c, damaged, nil
		}
		damaged = append(damaged, err)
	}
	if len(damaged) > 0 {
		return nil, nil, fmt.Errorf("quorum: all checkpoints in %s are damaged: %w: %s", dir, errors.Join(damaged...), damageAdvice)
	}
	return nil, nil, nil
}

// pruneCheckpoints removes old checkpoints. It returns the index of the oldest one that remains.
func pruneCheckpoints(disk vfs.FS, dir string) (oldest uint64, err error) {
	names, err := checkpointNames(disk, dir)
	if err != nil {
		return 0, err
	}
	for len(names) > keptCheckpoints {
		if err := disk.Remove(path.Join(dir, names[0])); err != nil {
			return 0, fmt.Errorf("quorum: remove old checkpoint: %w", err)
		}
		names = names[1:]
	}
	if len(names) > 0 {
		_, err = fmt.Sscanf(names[0], "%020d-", &oldest)
	}
	return oldest, err
}
