package quorum

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// The leader sends such a heartbeat to an old copy of a follower. Raft panics if it gets one.
func TestHeartbeatBeyondTheLog(t *testing.T) {
	c := newCluster(t, 1, 3)
	m := c.node(1).member
	data, err := proto.Marshal(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(c.node(2).member.self().raftID()), To: new(m.self().raftID()),
		Term: new(uint64(5)), Commit: new(uint64(2))})
	if err != nil {
		t.Fatal(err)
	}
	c.inFlight = nil
	_ = m.Receive(append([]byte{raftMessage}, data...))
	if err := m.Process(); !errors.Is(err, ErrOutdated) || len(c.inFlight) > 0 {
		t.Errorf("%v, and %d messages were sent", err, len(c.inFlight))
	}
}
