package pgsource

import (
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/jackc/pglogrepl"

	"github.com/leatlog/leat/topology/source"
)

const positionVersion = 2

// position is stored as a version byte, followed by its fields in big-endian order. Its size is fixed, because the source
// checkpoints after every transaction.
type position struct {
	// Snapshots counts the snapshots that were started.
	Snapshots uint32
	// System and Timeline identify the history that the LSNs belong to.
	System   uint64
	Timeline int32
	// LSN is the point before which all committed transactions have been emitted. It is zero during a snapshot.
	LSN pglogrepl.LSN
	// Last is the last transaction that changed the table, and Emitted counts its changes that were emitted. The server always
	// sends whole transactions, so after a restart the source skips that many changes. See also [position.startAt].
	// During a snapshot, Last only has the LSN of [position.reached].
	Last    transaction
	Emitted uint64
	Layout  layout
	// HasOwnSlot is set until a source from Leat 0.1 has moved to the shared slot. See upgrade.go.
	HasOwnSlot bool
	// IsRestored is set once the server has shown that it was restored to an earlier state. That evidence would disappear
	// when the server's WAL grows past the position.
	IsRestored bool
}

// transaction identifies a transaction. After a restore, another transaction can have the same LSN, but not the same time.
type transaction struct {
	CommitLSN    pglogrepl.LSN
	CommitMicros int64
}

func (p *position) hasSnapshot() bool { return p.LSN != 0 }

// hasServer reports whether the source has begun to read from a server.
func (p *position) hasServer() bool { return p.System != 0 }

// reached returns the newest point in the WAL that the source's records reflect, even if a snapshot is incomplete.
func (p *position) reached() pglogrepl.LSN { return max(p.LSN, p.Last.CommitLSN) }

// withoutSnapshot returns the position from which a new snapshot begins.
func (p *position) withoutSnapshot() position {
	return position{Snapshots: p.Snapshots, System: p.System, Timeline: p.Timeline, Last: transaction{CommitLSN: p.reached()}}
}

// startAt makes the source skip all transactions that committed before an LSN, and expect none of them.
func (p *position) startAt(lsn pglogrepl.LSN) {
	p.LSN = lsn
	p.Last = transaction{CommitLSN: lsn}
	p.Emitted = 0
}

// hasLast reports whether Last is a real transaction.
func (p *position) hasLast() bool { return p.Last.CommitMicros != 0 }

func (p *position) appendTo(dst []byte) ([]byte, error) {
	return binary.Append(append(dst, positionVersion), binary.BigEndian, p)
}

func decodePosition(encoded []byte) (p position, err error) {
	if len(encoded) == 0 {
		return p, nil
	}
	encoded = upgradePosition(encoded)
	if encoded[0] != positionVersion || len(encoded) != 1+binary.Size(p) {
		return p, cannotResume("the position was stored by another kind of source, or by a newer version of Leat")
	}
	_, err = binary.Decode(encoded[1:], binary.BigEndian, &p)
	return p, err
}

func cannotResume(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", source.ErrCannotResume, fmt.Sprintf(format, arguments...))
}

// digest hashes a list of strings. Digests are stored, so the result must never change.
func digest(parts ...string) uint64 {
	var joined []byte
	for _, part := range parts {
		joined = append(append(joined, part...), 0)
	}
	return xxhash.Sum64(joined)
}
