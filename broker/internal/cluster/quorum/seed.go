package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Seed is the starting point of a new quorum. All its members must get the same Seed.
type Seed struct {
	// Snapshot is the state before the offset End. End and Epoch must be higher than any that the members have seen.
	Snapshot []byte
	End      int64
	Epoch    int32

	Voters, Learners []Replica
	// VacantSeats are the nodes that will regain their votes when they join with a new directory.
	VacantSeats []int32

	// Origin is the log that the seed was made from. Until the member starts, [Salvage] returns this log and not the
	// seed. So the operator can repeat a recovery that was interrupted, or that left out a survivor with a longer log.
	Origin Log
}

// Install replaces the metadata log in dir with the seed.
func (s *Seed) Install(disk vfs.FS, dir string) error {
	if err := writeOrigin(disk, dir, s.Origin); err != nil {
		return err
	}
	c := s.checkpoint()
	if err := writeVotes(disk, dir, c.term, 0); err != nil {
		return err
	}
	if err := writeCheckpoint(disk, dir, c); err != nil {
		return err
	}
	if err := vfs.ReplaceFile(disk, dir, EndFile, encodeLogEnd(c.index)); err != nil {
		return err
	}
	checkpoints, err := checkpointNames(disk, dir)
	if err != nil {
		return err
	}
	for _, name := range append(checkpoints, logName, OutdatedFile) {
		if name != c.name() {
			err = errors.Join(err, disk.RemoveAll(path.Join(dir, name)))
		}
	}
	return errors.Join(err, disk.SyncDir(dir))
}

func (s *Seed) checkpoint() *checkpoint {
	members := &raftpb.ConfState{}
	for _, r := range s.Voters {
		members.Voters = append(members.Voters, r.raftID())
	}
	for _, r := range s.Learners {
		members.Learners = append(members.Learners, r.raftID())
	}
	for _, node := range s.VacantSeats {
		members.Learners = append(members.Learners, Replica{node, vacantDirectory}.raftID())
	}
	return &checkpoint{index: uint64(s.End), term: uint64(s.Epoch), voters: members, state: s.Snapshot}
}

// originFile stores Seed.Origin from the installation of a seed until the member's next start.
const originFile = "before-recovery.json"

// storedOrigin is the content of originFile.
type storedOrigin struct {
	Version int
	Log     Log
}

func writeOrigin(disk vfs.FS, dir string, origin Log) error {
	data, err := json.Marshal(storedOrigin{Version: 1, Log: origin})
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(disk, dir, originFile, data)
}

func readOrigin(disk vfs.FS, dir string) (origin Log, found bool, err error) {
	name := path.Join(dir, originFile)
	data, err := vfs.ReadFile(disk, name)
	if errors.Is(err, fs.ErrNotExist) {
		return Log{}, false, nil
	}
	if err != nil {
		return Log{}, false, err
	}
	var stored storedOrigin
	if err := json.Unmarshal(data, &stored); err != nil || stored.Version != 1 {
		return Log{}, false, fmt.Errorf("quorum: %s is damaged or from another version: move it away to continue from the recovered metadata", name)
	}
	return stored.Log, true, nil
}

// removeOrigin deletes the saved pre-recovery log when a member starts. From then on the member's real log can grow,
// so any later recovery must read the real log instead.
func removeOrigin(disk vfs.FS, dir string) error {
	err := disk.Remove(path.Join(dir, originFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, disk.SyncDir(dir))
}
