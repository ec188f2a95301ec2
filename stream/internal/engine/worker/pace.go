package worker

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// This file decides when a worker commits.
//
// A result is invisible until its transaction commits. With a commit every 100 ms, a record that passes through two
// repartitions would wait 250 ms on average, even though the workers are mostly idle. So a worker also commits early,
// as soon as it runs out of input. Under load that never happens, and batches grow until the commit interval expires.
//
// Each commit has a fixed cost: the cluster writes a marker to every partition in the transaction, and tables emit an
// update for every changed key. Committing 1,000 times a second would burden both a shared cluster and the output's
// readers. So an early commit waits for the longest of these times, measured from the start of the previous commit:
//
//   - A twentieth of the commit interval. Users who want fewer updates need to raise only that setting.
//   - One and a half times the previous commit's duration, so that a slow or distant cluster receives fewer commits.
//     The gap also lets the cluster finish the previous transaction, which measurably lowers latency.
//   - Half a millisecond per partition written in the previous commit. At the default interval, a worker that writes
//     to 200 partitions therefore never commits early.
//
// These limits don't apply to a task that answers commands, because their senders are waiting for the commit.
// Commands batch naturally: those that arrive during one commit share the next.
//
// A backlog calls for fewer commits instead. A worker processes nothing while it waits for the cluster, and with
// three brokers and a 2 ms round trip, a commit can take half of the interval. Results that are already minutes late
// don't benefit from frequent commits. So a worker with a backlog keeps working for fifteen times as long as its last
// commit waited. It checks after each interval, and commits sooner if:
//
//   - Ten intervals or a quarter of the transaction timeout have passed.
//   - Uncommitted store writes have used up their memory budget.
//   - A task has written so many records for a sorter that they would crowd its memory, see [Task.holdsUpSorters].
//   - It hasn't processed anything recently, so its backlog may be waiting for this commit.
//   - A command's sender is waiting, or a task is recovering from a failure.
//
// Records queued for asynchronous calls count as a backlog too, even though the worker mostly sleeps. Suppose that
// 400 records have the same key, a call takes 2 ms, and a commit takes 100 ms. The worker starts each call when the
// previous one returns, which it can't do during a commit. If it committed whenever it had nothing to process, the
// records would take 40 s instead of 0.8 s. So while calls run back to back, the worker doesn't commit early, and
// postpones commits as described above.
//
// We rejected processing further records during a commit. Each store would need two sets of uncommitted writes, and a
// failed commit would have to undo both.
const (
	earlyCommitsPerInterval = 20
	pausePerPartition       = 500 * time.Microsecond
	workPerWait             = 15
	longestIntervals        = 10
)

// schedule sets the deadlines for the next commit. The previous commit began at w.now, and dirty says whether it
// contained any changes.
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
	return uncommitted < w.cfg.UncommittedBytes && !slices.ContainsFunc(w.tasks, (*Task).holdsUpSorters)
}

// idleCommit returns when the worker will commit if it stays idle.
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

// hasUncommittedDecisions reports whether the task answers commands and has uncommitted changes, which callers may be
// waiting for.
func (t *Task) hasUncommittedDecisions() bool { return t.Dirty() && t.Sub.Answers() }

// hasBacklog reports whether the task will have more to process even if no new input is written.
func (t *Task) hasBacklog() bool { return t.awaitsRecords() || t.hasCallBacklog() }

// awaitsRecords reports whether any of the task's sources has more records to fetch.
func (t *Task) awaitsRecords() bool { return slices.Contains(t.behind, true) }

// written counts the partitions that a worker has written since its last commit.
type written struct {
	count int
	// topics marks the written partitions of each topic.
	topics map[string]*[]bool
}

func (s *written) reset() {
	for _, partitions := range s.topics {
		clear(*partitions)
	}
	s.count = 0
}

// output returns the current producer's output for a topic.
func (w *Worker) output(topic string) Output {
	if w.written.topics[topic] == nil {
		w.written.topics[topic] = new([]bool)
	}
	return &countedOutput{w.producer.Output(topic), &w.written, w.written.topics[topic]}
}

// countedOutput is an Output that records which partitions it has written.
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
