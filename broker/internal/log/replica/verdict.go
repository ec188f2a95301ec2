package replica

import "github.com/twmb/franz-go/pkg/kerr"

// verdict returns the error for an unexpected sequence number or offset. A leader that was replaced
// without knowing it may have fewer records than its successor. Its error would make a client
// believe that records are lost, and an idempotent producer or a consumer that resets its offset
// acts on that permanently. So a broker that does not know whether it still leads returns
// NOT_LEADER_OR_FOLLOWER, and the client looks up the leader again.
func (r *Replica) verdict(err *kerr.Error) *kerr.Error {
	if err != kerr.OutOfOrderSequenceNumber && err != kerr.OffsetOutOfRange || r.manager.cfg.Current == nil {
		return err
	}
	r.mu.Lock()
	doubtful := r.core.role == Leader && len(r.core.replicas) > 1
	r.mu.Unlock()
	if doubtful && !r.manager.cfg.Current() {
		return kerr.NotLeaderForPartition
	}
	return err
}
