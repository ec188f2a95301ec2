package worker

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// This file decides when a worker commits.
//
// A result is invisible until its transaction commits. With a commit every 100 ms, a record that passes two repartitions would
// wait 250 ms on average, although the workers have had nothing to do for most of that time. So a worker also commits early, as
// soon as it has processed all the input that there is. Under load that never happens, and the batches grow until the commit
// interval ends them.
//
// A commit has a cost that does not depend on its size. The cluster writes a marker to each partition of the transaction, and
// tables emit an update for each changed key. A commit for each of 1,000 records a second would be a burden for a shared cluster,
// and for the readers of the output. So the time from the start of one commit to an early one is at least the longest of these:
//
//   - A twentieth of the commit interval. Users who want fewer updates raise that one setting.
//   - The duration of the last commit, and half as much again. A cluster that is slow or far away gets fewer commits. The pause
//     also lets it finish the last transaction: without one, the measured latency was higher.
//   - Half a millisecond for each partition that the last commit has written. A worker that writes to 200 partitions therefore
//     commits no more often than it would without early commits, at the default interval.
//
// None of these applies to the commands of an event-sourced entity, because their senders wait for the commit. That wait is also what
// limits the rate: commands that arrive during one commit share the next.
//
// A backlog needs the opposite. A worker processes nothing while it waits for the cluster, and three brokers with a round trip of 2 ms
// can take half of the interval for a commit. Results that are minutes late gain nothing from that. So a busy worker with a backlog
// postpones a commit until it has worked fifteen times as long as the last one has waited. It decides again after each interval, and
// commits if one of these holds:
//
//   - Ten intervals have passed, or a quarter of the transaction timeout.
//   - The uncommitted writes of its stores have used up their memory.
//   - It has not processed anything for a moment. Its backlog may be waiting for this commit.
//   - The sender of a command waits, or a task is recovering from a failure.
//
// Records that wait for asynchronous calls are a backlog too, although the worker sleeps most of the time. Suppose that 400 records
// have the same key, a call takes 2 ms, and a commit 100 ms. The worker begins each call when the previous one returns, which it
// can't do during a commit. If it committed whenever it had nothing to process, the records would take 40 s instead of 0.8 s. So
// while calls follow each other, the worker counts as busy: it doesn't commit early, and it postpones commits as described above.
//
// The rejected design is to process the next records during a commit. Each store would need two sets of uncommitted writes, and a
// failed commit would have to undo both.
const (
	earlyCommitsPerInterval = 20
	pausePerPartition       = 500 * time.Microsecond
	workPerWait             = 15
	longestIntervals        = 10
)

// schedule sets the times of the next commit, after one that has begun at w.now. dirty reports whether that had anything to commit.
func (w *Worker) schedule(dirty bool) {
	end := w.cfg.Now()
	interval := w.cfg.CommitInterval
	w.nextCommit = w.now.Add(interval)
	w.sliceDeadline = end.Add(interval)
	if dirty {
		w.earliestCommit = w.now.Add(max(interval/earlyCommitsPerInterval, end.Sub(w.now)*3/2, time.Duration(w.written.count)*pausePerPartition))
	}
	w.latestCommit = end.Add(min(workPerWait*w.waited, longestIntervals*interval, w.cfg.TransactionTimeout/4))
	w.written.reset()
}

// postpone moves a commit that is due to a later time, if the worker has a backlog.
func (w *Worker) postpone() {
	if w.now.Before(w.nextCommit) || slices.ContainsFunc(w.tasks, (*Task).hasUncommittedDecisions) {
		return
	}
	interval := w.cfg.CommitInterval
	calling := slices.ContainsFunc(w.tasks, (*Task).hasCallBacklog)
	reading := w.now.Sub(w.lastWorked) <= interval/4 && slices.ContainsFunc(w.tasks, (*Task).awaitsRecords)
	hasBacklog := calling || reading
	switch {
	case hasBacklog && w.mayPostpone():
		w.nextCommit = w.now.Add(min(interval, w.latestCommit.Sub(w.now)))
		w.sliceDeadline = w.nextCommit
	case calling:
		w.nextCommit = w.sliceDeadline // like a busy task, calls get a whole interval, however long the last commit took
	}
}

// mayPostpone reports whether the current transaction may become longer than the commit interval.
func (w *Worker) mayPostpone() bool {
	recovering := w.state != Normal || len(w.recoveries) > 0
	if recovering || !w.cfg.ExactlyOnce || !w.now.Before(w.latestCommit) {
		return false
	}
	uncommitted := 0
	w.eachRunning(func(t *Task) {
		for _, s := range t.Stores {
			uncommitted += s.UncommittedBytes()
		}
	})
	return uncommitted < w.cfg.UncommittedBytes
}

// idleCommit returns the time of the next commit if no task has anything to do until then.
func (w *Worker) idleCommit() time.Time {
	switch {
	case w.state != Normal:
	case slices.ContainsFunc(w.tasks, (*Task).hasUncommittedDecisions):
		return w.now
	case w.earliestCommit.Before(w.nextCommit) && !slices.ContainsFunc(w.tasks, (*Task).hasBacklog):
		return w.earliestCommit
	}
	return w.nextCommit
}

// hasUncommittedDecisions reports whether the task has decided about commands since the last commit.
func (t *Task) hasUncommittedDecisions() bool { return t.Dirty() && t.Sub.Answers() }

// hasBacklog reports whether the task will have more to process even if no new input is written.
func (t *Task) hasBacklog() bool { return t.awaitsRecords() || t.hasCallBacklog() }

// awaitsRecords reports whether a source of the task has further records, which are on their way.
func (t *Task) awaitsRecords() bool { return slices.Contains(t.behind, true) }

// written counts the partitions that a worker has written since its last commit.
type written struct {
	count int
	// topics has a flag for each partition.
	topics map[string]*[]bool
}

func (s *written) reset() {
	for _, partitions := range s.topics {
		clear(*partitions)
	}
	s.count = 0
}

// output returns the output of the present producer for a topic.
func (w *Worker) output(topic string) Output {
	if w.written.topics[topic] == nil {
		w.written.topics[topic] = new([]bool)
	}
	return &countedOutput{w.producer.Output(topic), &w.written, w.written.topics[topic]}
}

// countedOutput notes the partitions that it writes.
type countedOutput struct {
	Output
	written    *written
	partitions *[]bool
}

// Append implements Output.
func (o *countedOutput) Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	for int(partition) >= len(*o.partitions) {
		*o.partitions = append(*o.partitions, false)
	}
	if !(*o.partitions)[partition] {
		(*o.partitions)[partition] = true
		o.written.count++
	}
	return o.Output.Append(partition, timestamp, key, value, headers)
}
