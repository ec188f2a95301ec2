package stream

import (
	"errors"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

// maxRestarts is the number of consecutive restarts without a commit after which a worker reports the error instead.
const maxRestarts = 3

// restarts counts the restarts of a worker's tasks since its last commit.
type restarts struct {
	count int
	last  time.Time
}

// another reports whether the tasks should restart after err. An outage can end any number of transactions by their timeout, so
// these do not count. Errors in quick succession have another cause, for example a second process with the same id.
func (r *restarts) another(err error, now time.Time, timeout time.Duration) bool {
	if errors.Is(err, client.ErrTimedOut) && now.Sub(r.last) >= timeout {
		r.count = 0
	}
	r.count++
	r.last = now
	return r.count <= maxRestarts
}

// restartable describes an error that a restart of the tasks cures. It returns "" for other errors.
func restartable(err error) string {
	switch {
	case errors.Is(err, client.ErrProducerFailed):
		return "the producer has failed"
	case errors.Is(err, client.ErrTopicRecreated):
		return "a topic was deleted and created again"
	case errors.Is(err, state.ErrDamaged):
		return "a store is damaged and must be rebuilt"
	case errors.Is(err, state.ErrNoSpace):
		return "the disk is full"
	case errors.Is(err, client.ErrUnknownTopic):
		return "a topic was deleted"
	case errors.Is(err, client.ErrOffsetOutOfRange): // sources have a reset policy
		return "the changelog has lost records that a restore needs"
	}
	return ""
}
