package quorum

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3"

	"github.com/leatlog/leat/internal/mutant"
)

// confirmation is an open call of [Member.Confirm].
type confirmation struct {
	number uint64
	done   func(error)
}

// Confirm calls done once, from Process or Close. It calls it with nil when a majority has
// confirmed after the call that this member leads in epoch, so that no other leader has committed
// anything. Otherwise it calls it with ErrNotLeader or ErrLeadershipLost. A leader that was
// suspended may have been replaced without knowing it. Confirm writes nothing (Ongaro, "Consensus:
// Bridging Theory and Practice", 6.4).
func (m *Member) Confirm(epoch int32, done func(error)) {
	if !m.isLeader || epoch != m.epoch {
		done(fmt.Errorf("%w in epoch %d", ErrNotLeader, epoch))
		return
	}
	if mutant.Is(mutant.ControllerUnconfirmed) {
		done(nil)
		return
	}
	m.asked++
	m.confirming = append(m.confirming, confirmation{m.asked, done})
	m.raft.ReadIndex(binary.BigEndian.AppendUint64(nil, m.asked))
}

// confirm completes the confirmations that raft has answered, and the ones before them.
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
