package quorum

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// TestVoteIsRemembered asks a voter for its vote in one epoch before and after a crash. If it
// voted for two candidates, both could lead in that epoch.
func TestVoteIsRemembered(t *testing.T) {
	c := newCluster(t, 1, 3)
	ask := func(candidate int32) (granted bool) {
		t.Helper()
		n := c.node(candidate)
		from, to := Replica{n.id, n.directory}.raftID(), Replica{1, c.node(1).directory}.raftID()
		data, err := proto.Marshal(&raftpb.Message{Type: raftpb.MsgVote.Enum(), From: &from, To: &to,
			Term: new(uint64(5)), LogTerm: new(uint64(1)), Index: new(uint64(1))})
		if err != nil {
			t.Fatal(err)
		}
		c.inFlight = nil
		if err := c.node(1).member.Receive(append([]byte{raftMessage}, data...)); err != nil {
			t.Fatal(err)
		}
		if err := c.node(1).member.Process(); err != nil {
			t.Fatal(err)
		}
		for _, f := range c.inFlight {
			answer := &raftpb.Message{}
			if err := proto.Unmarshal(f.message[1:], answer); err != nil {
				t.Fatal(err)
			}
			if f.to == candidate && answer.GetType() == raftpb.MsgVoteResp {
				return !answer.GetReject()
			}
		}
		t.Fatalf("candidate %d got no answer", candidate)
		return false
	}
	if !ask(2) {
		t.Fatal("the first candidate got no vote")
	}
	c.crash(1)
	if ask(3) {
		t.Error("after a crash, another candidate got a vote in the same epoch")
	}
	if !ask(2) {
		t.Error("after a crash, the first candidate was refused")
	}
}
