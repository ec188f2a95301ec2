package quorum

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3"
)

// confirmation is a pending call to [Member.Confirm].
type confirmation struct {
	number uint64
	done   func(error)
}

// Confirm asks a majority whether this member is still the leader in the given epoch. A leader that was suspended may
// have been replaced without knowing it.
//
// It calls done exactly once. A nil error means that no newer leader had committed anything when Confirm was called.
// Otherwise the error is ErrNotLeader or ErrLeadershipLost. Confirm doesn't write to the log (Ongaro, "Consensus:
// Bridging Theory and Practice", 6.4).
func (m *Member) Confirm(epoch int32, done func(error)) {
	if !m.isLeader || epoch != m.epoch {
		done(fmt.Errorf("%w in epoch %d", ErrNotLeader, epoch))
		return
	}
	m.asked++
	m.confirming = append(m.confirming, confirmation{m.asked, done})
	m.raft.ReadIndex(binary.BigEndian.AppendUint64(nil, m.asked))
}

// confirm completes all pending confirmations up to the newest one that raft has answered.
func (m *Member) confirm(answers []raft.ReadState) {
	for _, a := range answers {
		number := binary.BigEndian.Uint64(a.RequestCtx)
		for len(m.confirming) > 0 && m.confirming[0].number <= number {
			c := m.confirming[0]
			m.confirming = m.confirming[1:]
			c.done(nil)
		}
	}
}
