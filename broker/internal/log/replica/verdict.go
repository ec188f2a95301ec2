package replica

import "github.com/twmb/franz-go/pkg/kerr"

// verdict returns the error for an unexpected sequence number or offset. A leader that was replaced
// without knowing it may have fewer records than its successor. Its error would make a client
// believe that records are lost, and an idempotent producer or a consumer that resets its offset
// acts on that permanently. So a broker that does not know whether it still leads returns
// NOT_LEADER_OR_FOLLOWER, and the client looks up the leader again.
func (r *Replica) verdict(err *kerr.Error) *kerr.Error {
	if err != kerr.OutOfOrderSequenceNumber && err != kerr.OffsetOutOfRange {
		return err
	}
	r.mu.Lock()
	doubtful := r.core.role == Leader && len(r.core.replicas) > 1
	r.mu.Unlock()
	if doubtful && !r.Current() {
		return kerr.NotLeaderForPartition
	}
	return err
}

// Current reports whether a leader can take for granted that it has not been replaced. That needs recent contact with the controller, see
// [Config.Current]. It is not enough while a change of the in-sync replicas is not settled: the leader may have resigned with it, or
// the controller may have refused it because another broker leads. If the disk of its metadata hangs, it learns neither.
func (r *Replica) Current() bool {
	r.mu.Lock()
	settled := r.core.proposal == nil
	r.mu.Unlock()
	return settled && (r.manager.cfg.Current == nil || r.manager.cfg.Current())
}
