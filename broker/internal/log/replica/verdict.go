package replica

import "github.com/twmb/franz-go/pkg/kerr"

// verdict replaces an out-of-order sequence or out-of-range offset error with NOT_LEADER_OR_FOLLOWER if this broker
// can't be sure that it is still the leader.
//
// A leader that has been replaced without knowing it may have fewer records than its successor. The original error
// would convince the client that records were lost, and a producer or consumer may react irreversibly, for example by
// resetting its offset. NOT_LEADER_OR_FOLLOWER just makes it look up the leader again.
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

// Current reports whether this leader can be sure that it hasn't been replaced. It must have heard from the
// controller recently (see [Config.Current]) and have no ISR proposal in flight. Such a proposal may have been a
// resignation, or may have been rejected because another broker now leads. If this node's metadata disk is hung, it
// won't learn of either outcome.
func (r *Replica) Current() bool {
	r.mu.Lock()
	settled := r.core.proposal == nil
	r.mu.Unlock()
	return settled && (r.manager.cfg.Current == nil || r.manager.cfg.Current())
}
