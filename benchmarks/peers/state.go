package peers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// largeJob is a job that loads many keys in random order, updates random ones, and restores them from its changelog.
// It emits only keys that it has seen before, so the updates also check the load and the restore.
type largeJob struct {
	*job
	missing  []input // the keys that it has not loaded
	loadRate float64
}

// largeState is a workload that measures loading, updating and restoring a large store.
func largeState(ctx context.Context, t *trial) (err error) {
	t.row = "state-load"
	j := &largeJob{}
	j.job, err = t.startJob(ctx, profilesJob)
	if err != nil {
		return err
	}
	for _, b := range t.data.blocks {
		j.missing = append(j.missing, input{b, j.now})
	}
	if err := t.record(ctx, j.engine, j.load); err != nil {
		return err
	}
	first, second := j.update, j.restore
	if len(j.missing) > 0 {
		first, second = second, first
	}
	if err := first(ctx); err != nil {
		return err
	}
	return second(ctx)
}

// load processes one record per key. Kafka Streams can take very long to do that, so it is fed in chunks until
// loadTime runs out. It receives the remaining keys through [largeJob.restore].
func (j *largeJob) load(ctx context.Context, _ time.Duration) (sample, error) {
	all := len(j.missing)
	part := all
	if j.system == kafkaStreams {
		part = all/20 + 1
	}
	return j.metered(j.engine, func() (s sample, records float64, err error) {
		var rates []float64
		var seconds float64
		for inputs := range slices.Chunk(j.missing, part) {
			if s, err = j.process(ctx, inputs); err != nil {
				return s, 0, err
			}
			j.missing = j.missing[len(inputs):]
			rates = append(rates, s.Value)
			seconds += s.Seconds
			if seconds >= j.loadTime.Seconds() {
				break
			}
		}
		records = float64((all - len(j.missing)) * j.data.records)
		j.loadRate = records / seconds
		if len(rates) > 1 {
			s = spread(j.loadRate, rates, time.Duration(seconds*1e9))
		}
		if len(j.missing) > 0 {
			s.Note = fmt.Sprintf("first %d %%", 100-100*len(j.missing)/all)
		}
		return s, records, nil
	})
}

func (j *largeJob) update(ctx context.Context) error {
	j.row = "state-update"
	j.cold = false
	backlogs := j.measureBacklogs(j.loadRate / 2)
	return j.warmAndRecord(ctx, j.engine, func(ctx context.Context, d time.Duration) (sample, error) {
		s, err := backlogs(ctx, d)
		if len(j.missing) > 0 { // RocksDB may still be compacting, so this is not its steady state
			s.Note = "right after a restore, so not comparable"
			s.Unsteady = true
		}
		return s, err
	})
}

// restore measures from a start with an empty directory until every task has committed new results.
func (j *largeJob) restore(ctx context.Context) error {
	j.row = "state-restore"
	if err := j.loseState(ctx); err != nil {
		return err
	}
	// Write the keys that Kafka Streams had no time to load straight to its changelog. This works because a new key's
	// changelog record equals its input record.
	changelog := &topic{broker: j.broker, name: app + "-profiles-changelog"}
	if err := j.broker.write(ctx, nil, []*topic{changelog}, j.missing); err != nil {
		return err
	}
	if err := j.feed(ctx, nil, j.inputs(j.next(1))); err != nil {
		return err
	}
	return j.record(ctx, j.engine, func(ctx context.Context, _ time.Duration) (sample, error) {
		return j.metered(j.engine, func() (sample, float64, error) {
			start := time.Now()
			if err := j.start(ctx, j.engine, 0); err != nil {
				return sample{}, 0, err
			}
			end, err := j.await(ctx, j.timeout, func(int64) {}) // allow the full timeout, because no commits show progress during a restore
			return spread(end.Sub(start).Seconds(), nil, end.Sub(start)), float64(j.keys), err
		})
	})
}

// loseState stops the job and removes its stores.
func (j *job) loseState(ctx context.Context) (err error) {
	if j.system == leat {
		j.engine.kill()
		j.engine, err = j.startEngine(leat, 0)
	} else { // stop only the job, to keep the JVM warm
		_, err = j.engine.ask(ctx, "stop")
	}
	defer j.syncDisks()
	return errors.Join(err, j.emptyGroup(ctx), os.RemoveAll(j.stateDir(0)))
}

// emptyGroup removes the members of the job's group, so that a new one does not wait for their sessions to end.
func (j *job) emptyGroup(ctx context.Context) error {
	described, err := (&kmsg.DescribeGroupsRequest{Groups: []string{app}}).RequestWith(ctx, j.broker.client)
	if err != nil {
		return err
	}
	leave := kmsg.LeaveGroupRequest{Group: app}
	for _, m := range described.Groups[0].Members {
		leave.Members = append(leave.Members, kmsg.LeaveGroupRequestMember{MemberID: m.MemberID, InstanceID: m.InstanceID})
	}
	left, err := leave.RequestWith(ctx, j.broker.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(left.ErrorCode)
}
