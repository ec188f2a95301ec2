package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/logcheck"
)

// A follower empties its damaged log only after the leader has verified its own log.
//
// Suppose that a bit has flipped at offset 60 on A, and another at offset 110 on B. Between them, they still have
// every record. A notices first. If it emptied its log in order to copy B's, it would destroy the last good copy of
// offset 110.
//
// Instead, A fetches at the special offset [verifyFirst]. The leader then verifies its whole log, and rejects A's
// fetches until the log has passed. If the leader's log is damaged too, it hands leadership to another in-sync
// replica, and A asks again. If there is no such replica, they all keep their files, and `leat log repair --from` can
// merge them.
//
// A follower that receives an invalid batch requests a verification in the same way. Otherwise it would keep
// refetching the batch until the leader's background verification happened to reach it.

// A follower that can't append to its log fetches at one of these special offsets. Either one removes it from the ISR.
const (
	cannotContinue = -1
	verifyFirst    = -2
)

// verifyAgain is how long a verification result stays valid. Even a leader that found damage checks again, because
// retention or compaction may have removed the damaged batch.
const verifyAgain = time.Minute

// sourceCheck is the last verification that a follower has asked this leader for.
type sourceCheck struct {
	requestedCheck
	asked map[int32]time.Time // when each waiting follower first asked
	told  bool                // the result has been logged
}

// vouch reports whether the log has passed a verification that began after the follower asked for one. It starts a
// verification if necessary.
func (r *Replica) vouch(follower int32) bool {
	now := r.manager.clock.Now()
	replaceable := r.replaceable()
	r.mu.Lock()
	c := &r.source
	if c.asked == nil {
		c.asked = map[int32]time.Time{}
	}
	if _, waits := c.asked[follower]; !waits {
		c.asked[follower] = now
	}
	if c.state != logcheck.Verifying && (c.began.Before(c.asked[follower]) || now.Sub(c.ended) > verifyAgain) {
		r.beginCheck(&c.requestedCheck)
		c.told = false
	}
	state := c.state
	problem := c.problem
	tell := state != logcheck.Verifying && !c.told
	c.told = c.told || tell
	if state == logcheck.Intact {
		delete(c.asked, follower)
	}
	r.mu.Unlock()
	if damage, ok := errors.AsType[*storage.DamageError](problem); ok && replaceable {
		r.damaged(r.log.Fence(damage))
	} else if problem != nil && tell {
		r.manager.logger.Error().Err(problem).Str("topic", r.name).Int32("partition", r.partition).Int32("follower", follower).
			Msg("a follower cannot copy this log, because it is damaged too. Both keep their files. Run `leat partition verify`, which shows how to combine them")
	}
	return state == logcheck.Intact
}

// stuckAt returns the special fetch offset to use if the replica can't append to its log, and 0 otherwise.
func (r *Replica) stuckAt(epoch int32) int64 {
	if r.log == nil || r.leaves() {
		return cannotContinue
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch node := r.manager.cfg.NodeID; {
	case r.failure != nil && r.mayBeElected():
		return cannotContinue
	case r.failure != nil, r.gotInvalid == epoch+1 && !slices.Contains(r.meta.ISR, node):
		return verifyFirst
	}
	return 0
}

// mayBeElected reports whether the controller counts on this replica to have all committed records. It is the follower's
// side of [Partition.countsOn]. The caller holds mu.
func (r *Replica) mayBeElected() bool {
	return slices.Contains(slices.Concat(r.meta.ISR, r.meta.ELR, r.meta.LastKnownELR), r.manager.cfg.NodeID)
}
