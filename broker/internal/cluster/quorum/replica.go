package quorum

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
)

// Replica identifies a copy of the metadata log by its node and data directory. A node that loses its disk comes back
// with a new directory, and thus as a different replica. It doesn't inherit the old replica's votes and
// acknowledgements.
type Replica struct {
	Node      int32
	Directory Directory
}

func (r Replica) String() string { return fmt.Sprintf("%d-%08x", r.Node, uint32(r.Directory)) }

// raftID returns the replica's 64-bit raft ID. The upper half is the directory. The lower half is the node ID plus
// one, because raft reserves 0.
func (r Replica) raftID() uint64 { return uint64(r.Directory)<<32 | uint64(r.Node) + 1 }

func replicaOf(raftID uint64) Replica {
	return Replica{int32(raftID&(1<<32-1)) - 1, Directory(raftID >> 32)}
}

func replicasOf(raftIDs []uint64) []Replica {
	list := make([]Replica, len(raftIDs))
	for n, id := range raftIDs {
		list[n] = replicaOf(id)
	}
	return list
}

// Directory identifies a data directory by a random number. 0 means that it is unknown.
type Directory uint32

// NewDirectory returns a random directory ID.
func NewDirectory(random io.Reader) (Directory, error) {
	for {
		var bits [4]byte
		if _, err := io.ReadFull(random, bits[:]); err != nil {
			return 0, fmt.Errorf("quorum: cannot read random bytes for a directory id: %w", err)
		}
		if d := Directory(binary.BigEndian.Uint32(bits[:])); d != 0 && d != vacantDirectory {
			return d, nil
		}
	}
}

// ID returns d as a 16-byte Kafka directory ID. The last four bytes hold d, and the rest are a hash of it.
func (d Directory) ID() (id [16]byte) {
	if d == 0 {
		return id
	}
	binary.BigEndian.PutUint32(id[12:], uint32(d))
	sum := sha256.Sum256(append([]byte("leat directory "), id[12:]...))
	copy(id[:12], sum[:12])
	return id
}

// DirectoryOf extracts the Directory from a Kafka directory ID. It returns false unless id came from [Directory.ID].
func DirectoryOf(id [16]byte) (Directory, bool) {
	d := Directory(binary.BigEndian.Uint32(id[12:]))
	return d, d.ID() == id
}
