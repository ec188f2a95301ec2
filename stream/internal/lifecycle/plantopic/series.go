package plantopic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// Series reads one snapshot after another, and asks the cluster only for what has changed. It is not safe for
// concurrent use.
//
// Its end offsets are always current, see [client.EndWatch]. But Kafka can't list the committed offsets that have
// changed, so the series rereads a task's offsets only if the task has work left or has announced a commit. If an
// announcement is lost, the task's checkpoint is outdated until the next complete read. [progress.Snapshot] explains
// why that is safe.
type Series struct {
	client *client.Client
	app    string
	now    func() time.Time
	failed func(error)
	watch  *client.EndWatch

	// base holds the offsets that an incremental read updates. If it is nil, the next read fetches everything.
	base *seriesBase
	// resumeAt is the time until which all reads are complete, because incremental ones have failed or were too expensive.
	// It follows the real clock, since now may stand still in a test.
	resumeAt time.Time
}

// seriesBase is the result of a complete read, with the offsets that have been reread since.
//
// Appended isn't reread. An incremental read asks every follower, so a silent one causes a complete read.
type seriesBase struct {
	reading
	asked []string
}

// Commits tells a [Series] what is known about an app's commits without asking the cluster.
type Commits struct {
	// Tasks has each task's partitions. They are reread together, because their checkpoints describe one state.
	Tasks [][]client.Partition
	// Announced holds the commit count that each partition's task has last reported, if it has reported any. Kafka confirms
	// a transaction before its offsets are visible, so the series rereads a partition until its checkpoint has that count.
	Announced map[client.Partition]int64
}

const (
	// completeInterval is the age at which the last complete read is repeated, which makes up for lost announcements.
	completeInterval = 10 * time.Second
	// updateTimeout limits an incremental read, which can stall on a slow follower. It is short enough to fall back to a
	// complete read before the caller assumes an outage.
	updateTimeout = 2 * time.Second
	// pauseAfterFailure is how long to use complete reads after an incremental read fails. Without it, a cluster that
	// refuses fetch sessions would be asked for one at every read.
	pauseAfterFailure = 5 * time.Second
	// If an incremental read transfers more than completeBytes per partition, the series switches to complete reads for a
	// while. pausePerByte sets the length of that pause, which limits the wasted traffic to 100 kB/s.
	completeBytes = 200
	pausePerByte  = 10 * time.Microsecond
)

// NewSeries returns a series for an app. It calls failed with the reason whenever it has to fall back to complete reads.
func NewSeries(c *client.Client, app string, now func() time.Time, failed func(error)) *Series {
	return &Series{client: c, app: app, now: now, failed: failed, watch: c.NewEndWatch()}
}

// Forget makes the next read a complete one.
func (r *Series) Forget() { r.base = nil }

// Close closes the series' connections.
func (r *Series) Close() { r.watch.Close() }

// Read returns the next snapshot. The topics in q.Lag must also be in q.Ends.
func (r *Series) Read(ctx context.Context, q Query, commits Commits) (*progress.Snapshot, error) {
	began := r.now()
	continues := r.base != nil && began.Sub(r.base.began).Abs() < completeInterval && slices.Equal(r.base.asked, q.topics())
	if continues && !r.isPaused() {
		err := r.update(ctx, commits)
		if err == nil {
			updated := r.base.reading
			updated.began = began
			updated.Ends = r.watch.Ends()
			return updated.snapshot(ctx, r.client, r.app, q, r.now)
		}
		if !errors.Is(err, client.ErrOffsetOutOfRange) { // out of range only means that the app has purged records since the last read
			r.fallBack(err)
		}
	}
	r.base = nil
	standing, err := q.standing(ctx, r.client, r.app)
	if err != nil {
		return nil, err
	}
	complete := reading{standing, began, SalvageOffsets(standing.Committed)}
	if !r.isPaused() {
		if err := r.watch.Reset(standing); err != nil {
			r.fallBack(err)
		} else {
			r.base = &seriesBase{complete, q.topics()}
		}
	}
	return complete.snapshot(ctx, r.client, r.app, q, r.now)
}

// isPaused reports whether all reads must be complete for now.
func (r *Series) isPaused() bool { return time.Now().Before(r.resumeAt) }

func (r *Series) fallBack(cause error) {
	r.resumeAt = time.Now().Add(pauseAfterFailure)
	if !errors.Is(cause, context.Canceled) {
		r.failed(cause)
	}
}

// update brings the offsets and ends up to date. It needs the ends first, to find the tasks that have work. If any offset has
// changed, it needs the ends again, because a snapshot's ends must include the output of its commits.
func (r *Series) update(ctx context.Context, commits Commits) error {
	ctx, cancel := context.WithTimeout(ctx, updateTimeout)
	defer cancel()
	bytes, err := r.watch.Poll(ctx)
	if err != nil {
		return err
	}
	fetched, err := r.client.CommittedIn(ctx, r.app, r.base.Topics, r.outdated(commits))
	if err != nil {
		return err
	}
	if r.base.merge(fetched) {
		more, err := r.watch.Poll(ctx)
		if err != nil {
			return err
		}
		bytes += more
	}
	if bytes > completeBytes*len(r.watch.Ends()) {
		r.resumeAt = time.Now().Add(time.Duration(bytes) * pausePerByte)
	}
	return r.checkMissingTopics(ctx)
}

// merge takes offsets that were reread, and reports whether any is from a new commit.
func (b *seriesBase) merge(fetched map[client.Partition]client.Offset) bool {
	maps.DeleteFunc(fetched, func(p client.Partition, o client.Offset) bool {
		before, known := b.Committed[p]
		return known && o == before
	})
	maps.Copy(b.Committed, fetched)
	maps.Copy(b.committed, SalvageOffsets(fetched))
	return len(fetched) > 0
}

// outdated returns the partitions of the tasks that may have committed since their offsets were read.
func (r *Series) outdated(commits Commits) (partitions []client.Partition) {
	ends := r.watch.Ends()
	mayHaveChanged := func(p client.Partition) bool {
		end, exists := ends[p]
		last, claimed := r.base.committed[p]
		hasWork := !claimed || last.Offset != end || last.Checkpoint.UnfinishedSince(p.Partition) != 0
		return exists && (hasWork || last.Checkpoint.Task.Commits < commits.Announced[p])
	}
	for _, task := range commits.Tasks {
		if slices.ContainsFunc(task, mayHaveChanged) {
			partitions = append(partitions, task...)
		}
	}
	return partitions
}

// checkMissingTopics returns an error if a topic has been created since the last complete read.
func (r *Series) checkMissingTopics(ctx context.Context) error {
	missing := slices.DeleteFunc(slices.Clone(r.base.asked), func(name string) bool { return r.base.Topics[name] != nil })
	found, err := r.client.FindTopics(ctx, missing)
	if len(found) > 0 {
		return fmt.Errorf("topics %q have been created", slices.Sorted(maps.Keys(found)))
	}
	return err
}
