package coordinator

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// On runs an event on a partition's shard, which must have type S. It converts errors from [Runtime.Do] to Kafka
// error codes.
func On[S Shard](r *Runtime, partition int32, event func(shard S, now time.Time) Result) *kerr.Error {
	err := r.Do(partition, func(shard Shard, now time.Time) Result { return event(shard.(S), now) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrLoading):
		return kerr.CoordinatorLoadInProgress
	}
	return kerr.NotCoordinator
}

// Code returns err's numeric code, or 0 if err is nil.
func Code(err *kerr.Error) int16 {
	if err == nil {
		return 0
	}
	return err.Code
}
