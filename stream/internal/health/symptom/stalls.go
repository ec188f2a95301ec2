package symptom

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
)

// Place says where work waits.
type Place uint8

// The places in which work can wait. Each comment says what [Stall.Subject] holds for that place.
const (
	InProcess Place = iota // none: the process waits for its cluster or its group
	InFailure              // none: a task waits for its next attempt
	InTask                 // the operator that hangs, or none if a task does not start or waits for its worker
	InInput                // the topic that a task or a global table reads
	InCalls                // the operator
	InSink                 // the sink
	InTime                 // the source whose watermark has stopped
	InPause                // the topic, whose records wait for the program to resume
	InDeploy               // none: another version has the tasks
	InWindows              // the operator that leaves out its open windows
)

// Stall describes work that is stuck or can't keep up.
type Stall struct {
	Place   Place
	Subject string
	// Behind is set if the work advances, but falls further and further behind.
	Behind bool
	// Why explains what the work is waiting for, including the last error if there is one.
	Why string
	// Stack is the stack trace of a worker that is stuck in this task, or "".
	Stack string
	// Task is the task that has the work. It is [NoTask] for a process, a sink and a global table.
	Task      plan.TaskID
	partition int32
}

// NoTask is the value of [Stall.Task] if the stall doesn't belong to a task.
var NoTask = plan.TaskID{SubTopology: -1}

// offsetsLast is how long an offset measurement stays valid. An idle app measures every five seconds.
const offsetsLast = 10 * time.Second

// Limits say how long work may wait.
type Limits struct {
	// Patience is how long work may wait without any progress before it is reported. It is usually [DefaultPatience].
	Patience time.Duration
	// Commit, Session and Idle are the configured commit interval, session timeout and idle timeout. Waits of these
	// lengths are expected.
	Commit, Session, Idle time.Duration
}

// Stalls finds the work in a process that makes no progress. It is not safe for concurrent use.
type Stalls struct {
	limits Limits
	// longestWindow is the time for which event time can stand still without delaying a result, or 0 without windows.
	longestWindow time.Duration

	observed, sampled time.Time
	queues            map[Stall]*history // keyed by the stall without its explanation
	topics            map[string]*trend  // backlogs across the whole app
	// catchesUp reports, for each scale, whether the app is working through a topic's backlog. Other backlogs may grow
	// meanwhile, because the records move on to repartition topics and sinks, and newer input has to wait.
	catchesUp [len(scales)]bool
	arrivals  map[Stall]arrival

	// inputs lists the topics that other programs write. An open transaction there blocks readers, so forTransactions is
	// added to the time that work may wait.
	inputs          []string
	transactions    transactions
	forTransactions time.Duration
}

// arrival records a source's read offset and when it last changed.
type arrival struct {
	read int64
	at   time.Time
}

// NewStalls returns a stall detector for a process that runs the plan p.
func NewStalls(p *plan.Physical, limits Limits) *Stalls {
	s := &Stalls{limits: limits, topics: map[string]*trend{}, transactions: transactions{patience: limits.Patience}}
	for _, sub := range p.SubTopologies {
		for _, source := range sub.Sources {
			s.limits.Idle = max(s.limits.Idle, source.IdleTimeout)
			if !source.Internal {
				s.inputs = append(s.inputs, source.Name)
			}
		}
		for _, o := range sub.Operators {
			s.longestWindow = max(s.longestWindow, reach(&o))
		}
	}
	s.limits.Idle = min(s.limits.Idle, year*time.Millisecond) // cap it, so that adding to it can't overflow
	return s
}

// Interval returns how often Observe should be called.
func (s *Stalls) Interval() time.Duration { return s.limits.Patience / 30 }

// Observe takes the state of the process, and returns its stalls.
func (s *Stalls) Observe(now time.Time, p *Process) (stalls []Stall) {
	// Cap the elapsed time. If the whole process was suspended, its work had no chance to advance, and must not count as
	// stuck.
	elapsed := min(now.Sub(s.observed), s.limits.Patience/6)
	samples := now.Sub(s.sampled) >= s.limits.Patience/shortPeriod
	s.observed = now
	if samples {
		s.sampled = now
		s.sampleTopics(p.Offsets.Topics)
	}
	s.forTransactions = s.transactions.observe(now, elapsed, s.openTransactions(now, p))
	s.noteEndedHangs(p)
	queues := map[Stall]*history{}
	explained := map[plan.TaskID]bool{}
	for _, q := range s.queuesOf(now, p) {
		if !q.waits {
			continue
		}
		id := Stall{Place: q.Place, Subject: q.Subject, Task: q.Task, partition: q.partition}
		h := s.queues[id]
		waited := elapsed
		if h == nil {
			h = &history{moves: q.moves}
			waited = 0 // the work may have only just arrived
		}
		queues[id] = h
		if samples && q.backlog != nil {
			h.trend.add(sample{q.backlog.End, q.backlog.Lag, [...]bool{q.excused || s.catchesUp[0], q.excused || s.catchesUp[1]}})
		}
		switch stuck := h.observe(&q, waited); {
		case explained[q.Task]:
		case stuck:
			if q.task != nil && q.task.Trace != nil {
				h.explainHang(&q, s.limits.Patience)
			}
			stalls = append(stalls, q.Stall)
			explained[q.Task] = q.Place == InFailure || q.Place == InTask // don't also report the task's other queues, which share this cause
		case q.backlog != nil && h.fallsBehind():
			samples := periods * scales[slices.Index(h.behind[:], true)] // report the time span in which the growth was detected
			earlier := h.trend[len(h.trend)-samples]
			q.Behind = true
			q.Why = fmt.Sprintf("the lag of partition %d is %d offsets; in the last %v, %d have arrived and %d were processed", q.partition,
				q.backlog.Lag, time.Duration(samples-1)*s.limits.Patience/shortPeriod, q.backlog.End-earlier.end, q.backlog.Done()-earlier.done())
			stalls = append(stalls, q.Stall)
		}
	}
	// Keep an input's history while its task reopens. Otherwise a task that keeps reopening without committing would
	// never look stuck.
	opening := map[plan.TaskID]bool{}
	for _, t := range p.Tasks {
		opening[t.ID] = t.Standing == nil && len(t.Restores) == 0 && !p.Resting
	}
	for id, h := range s.queues {
		if id.Place == InInput && opening[id.Task] {
			queues[id] = h
		}
	}
	s.queues = queues
	return stalls
}

// openTransactions returns the offsets at which other programs have open transactions. A global table can't tell why
// it is waiting, so any lag there is treated as an open transaction.
func (s *Stalls) openTransactions(now time.Time, p *Process) map[inputPartition]int64 {
	open := map[inputPartition]int64{}
	for _, topic := range s.inputs {
		for n, offsets := range p.Offsets.Topics[topic] {
			if offsets.Stable >= 0 && offsets.Stable < offsets.End && now.Sub(p.Offsets.At) < offsetsLast {
				open[inputPartition{topic, n}] = offsets.Stable
			}
		}
	}
	for topic, partitions := range p.Globals {
		for n, offsets := range partitions {
			if offsets.Lag > 0 {
				open[inputPartition{topic, n}] = offsets.Done()
			}
		}
	}
	return open
}

func (s *Stalls) sampleTopics(topics map[string][]Partition) {
	trends := map[string]*trend{}
	clear(s.catchesUp[:])
	for name, partitions := range topics {
		var sum sample
		for _, p := range partitions {
			sum.end += p.End
			sum.lag += p.Lag
		}
		if sum.lag == 0 {
			continue
		}
		trends[name] = s.topics[name]
		if trends[name] == nil {
			trends[name] = &trend{}
		}
		t := trends[name]
		t.add(sum)
		for scale, period := range scales {
			s.catchesUp[scale] = s.catchesUp[scale] || (t.old() && t.shrinks(period))
		}
	}
	s.topics = trends
}

// queuesOf lists all places of a process in which work can wait.
func (s *Stalls) queuesOf(now time.Time, p *Process) []queue {
	patience := s.limits.Patience
	var loaded int64
	var queues []queue
	for _, topic := range slices.Sorted(maps.Keys(p.Globals)) {
		for n, offsets := range p.Globals[topic] {
			loaded += offsets.Done()
			if offsets.Lag > 0 {
				q := queue{waits: true, moves: offsets.Done(), patience: patience + s.forTransactions}
				q.Stall = Stall{Place: InInput, Subject: topic, Task: NoTask, partition: int32(n), Why: "the global table " + waitsAt(int32(n), offsets, offsets.Done())}
				q.Why += ": look for an open transaction with `leat txn list`, and for errors in the log"
				queues = append(queues, q)
			}
		}
	}
	current := now.Sub(p.Offsets.At) < offsetsLast
	own := queue{Stall: Stall{Place: InProcess, Task: NoTask}, waits: p.Joining || (len(p.Tasks) > 0 && !current), moves: loaded, patience: patience + s.limits.Session}
	own.Why = withError("it cannot read the app's offsets from the cluster", p.Offsets.Err)
	if p.Joining {
		own.Why = withError("it has not received its tasks from the group", p.Offsets.Err)
	}
	if p.Joining && len(queues) > 0 { // a process loads its global tables before it joins
		own.patience += s.forTransactions
	}
	queues = append(queues, own)
	for _, sink := range p.Sinks {
		queues = append(queues, s.ofSink(sink))
	}
	queues = append(queues, s.ofDeliberateWaits(p)...)
	if p.Resting {
		return queues
	}
	var everything int64
	for _, partitions := range p.Offsets.Topics {
		for _, offsets := range partitions {
			everything += offsets.End + offsets.Done()
		}
	}
	arrivals := map[Stall]arrival{}
	for i := range p.Tasks {
		t := &p.Tasks[i]
		queues = append(queues, s.ofFailure(now, t, &p.Offsets), s.ofWorker(t))
		if t.Standing == nil {
			continue
		}
		queues = append(queues, s.ofCalls(t)...)
		queues = append(queues, s.ofWindows(t)...)
		for _, in := range t.Standing.Inputs {
			if offsets, known := p.Offsets.of(in.Topic, t.ID.Partition); known && current && !p.InputMayWait {
				queues = append(queues, s.ofInput(t, in, offsets, p.Offsets.done(t), everything), s.ofTime(now, t, in, arrivals))
			}
		}
	}
	s.arrivals = arrivals
	return queues
}

// ofDeliberateWaits returns the queues of a pause and of a deploy. Both are normal for a while, but after half an hour
// (with the default patience) they have probably been forgotten.
func (s *Stalls) ofDeliberateWaits(p *Process) (queues []queue) {
	add := func(stall Stall) {
		queues = append(queues, queue{Stall: stall, waits: true, patience: 60 * s.limits.Patience})
	}
	if p.DeployWait != "" {
		add(Stall{Place: InDeploy, Task: NoTask, Why: "a deploy is stuck: " + p.DeployWait})
	}
	if !p.Paused {
		return queues
	}
	for _, t := range p.Tasks {
		for _, topic := range t.Topics {
			if offsets, _ := p.Offsets.of(topic, t.ID.Partition); offsets.Lag > 0 {
				add(Stall{Place: InPause, Subject: topic, Task: t.ID, Why: "the program has called App.Pause: call App.Resume, or restart the process"})
			}
		}
	}
	return queues
}

func (o *Offsets) of(topic string, partition int32) (p Partition, known bool) {
	if partitions := o.Topics[topic]; int(partition) < len(partitions) {
		return partitions[partition], true
	}
	return p, false
}

// done returns a number that grows with each record that a task commits.
func (o *Offsets) done(t *Task) (sum int64) {
	for _, topic := range t.Topics {
		p, _ := o.of(topic, t.ID.Partition)
		sum += p.Done()
	}
	return sum
}

// failingPatience returns how long work may keep failing before it is reported. It is long enough to ignore a single
// error that a retry fixes.
func (s *Stalls) failingPatience() time.Duration { return s.limits.Patience / 6 }

func (s *Stalls) ofFailure(now time.Time, t *Task, offsets *Offsets) queue {
	q := queue{Stall: Stall{Place: InFailure, Task: t.ID}, moves: offsets.done(t), patience: s.failingPatience()}
	if f := t.Failure; f != nil { // the failure may be stale, so count it only until shortly after its retry
		q.waits = now.Before(f.RetryAt.Add(s.failingPatience() / 2))
		q.Why = f.Error
	}
	return q
}

// ofWorker returns the queue for the task itself. This queue always has work: the task must first start, and then
// keep reporting its [Standing].
func (s *Stalls) ofWorker(t *Task) queue {
	q := queue{Stall: Stall{Place: InTask, Task: t.ID}, waits: true, moves: t.Standings, patience: s.limits.Patience + s.limits.Commit}
	q.task = t
	why := "waits for its worker, which is busy with another task or is waiting for the cluster or the disk to finish a commit"
	switch incomplete := slices.IndexFunc(t.Restores, func(r report.RestoreProgress) bool { return r.Restored < r.Total }); {
	case t.Standing != nil:
	case incomplete >= 0:
		r := t.Restores[incomplete]
		why = fmt.Sprintf("waits for the changelog of store %q after %d of %d offsets: look for an open transaction or a partition without a leader", r.Store, r.Restored, r.Total)
	case len(t.Restores) > 0: // writing to disk reports no progress, and takes minutes for a large store
		why = "is writing its restored stores to disk"
		q.patience = 20 * s.limits.Patience
	default:
		why = "waits for its committed offsets, its stores or its worker"
		q.patience = 2 * s.limits.Patience
	}
	for _, r := range t.Restores {
		q.moves += 1 + r.Restored
	}
	q.Why = t.explain(why)
	return q
}

func (s *Stalls) ofCalls(t *Task) (queues []queue) {
	for _, c := range t.Standing.Calls {
		q := queue{Stall: Stall{Place: InCalls, Subject: c.Operator, Task: t.ID}, waits: true, moves: c.Oldest, patience: s.limits.Patience}
		q.Why = withError(fmt.Sprintf("task %s keeps retrying a call", t.ID), c.Err)
		if c.Err == "" {
			q.patience = max(c.Timeout, q.patience+c.Timeout) // max guards against overflow
			q.Why = fmt.Sprintf("a call of task %s ignores its timeout of %v: return when the context ends", t.ID, c.Timeout)
		}
		queues = append(queues, q)
	}
	return queues
}

// ofInput returns the queue for a source partition. If its records are waiting for another queue, only the other
// queue should be reported, so what counts as progress depends on the reason for the wait. done measures the task's
// progress, and everything measures the whole app's.
func (s *Stalls) ofInput(t *Task, in Input, offsets Partition, done, everything int64) queue {
	q := queue{
		Stall: Stall{Place: InInput, Subject: in.Topic, Task: t.ID, partition: t.ID.Partition},
		waits: offsets.Lag > 0 || offsets.End < 0, moves: offsets.Done() + in.Inherited, patience: s.limits.Patience + 2*s.limits.Commit + s.forTransactions,
		// Records blocked by an open transaction can't be read yet, so they don't count as backlog.
		backlog: &Partition{End: offsets.Stable, Lag: max(0, offsets.Stable-offsets.Done())},
	}
	if !q.waits {
		return q
	}
	why := waitsAt(t.ID.Partition, offsets, in.Read)
	standing := t.Standing
	switch starves := !in.Holds && in.Read < offsets.End; {
	case offsets.End < 0:
		q.backlog = nil
	case standing.History.Topic != "":
		q.others = standing.History.Chunks
		q.excused = true
		why = "is reading topic " + standing.History.Topic + " again for its old records, but receives nothing from it"
	case starves && !standing.Ahead:
		q.excused = standing.Awaits != ""
		if q.excused { // the task still reads records, but holds them in its sorter
			q.others = in.Read
		}
	case standing.Blocked, standing.Backfills:
		q.others = t.Standings
		q.excused = standing.Backfills
	case standing.Awaits != "", standing.Ahead, in.Sorts:
		// Records may be held back for ordering as long as the app receives or processes other records, plus the idle timeout.
		q.others = everything
		q.patience += s.limits.Idle
		q.excused = standing.Awaits != "" || standing.Ahead
		why = fmt.Sprintf("is holding back records from partition %d to process them in order", t.ID.Partition)
		if standing.Awaits != "" {
			why += ", because topic " + standing.Awaits + " may still receive earlier ones"
		}
	default: // the task may be busy with earlier records from another input
		q.others = done
		why = fmt.Sprintf("has fetched the records of partition %d from offset %d on, but is making no progress with them", t.ID.Partition, offsets.Done())
	}
	q.Why = t.explain(why)
	return q
}

// ofTime returns the queue for the windows that depend on a source's watermark. It is stuck if records keep arriving
// but the watermark doesn't advance.
func (s *Stalls) ofTime(now time.Time, t *Task, in Input, arrivals map[Stall]arrival) queue {
	id := Stall{Place: InTime, Subject: in.Operator, Task: t.ID}
	q := queue{Stall: id, moves: in.Watermark, patience: 2*s.limits.Patience + s.longestWindow + s.forTransactions}
	if s.longestWindow == 0 || !in.Timed || s.catchesUp[0] {
		return q
	}
	last := s.arrivals[id]
	if last.read != in.Read {
		last = arrival{in.Read, now}
	}
	arrivals[id] = last
	q.waits = now.Sub(last.at) < s.limits.Patience
	if !q.waits {
		return q
	}
	q.Why = fmt.Sprintf("partition %d of topic %s is receiving records, but has no event time yet", t.ID.Partition, in.Topic)
	if in.Watermark >= 0 {
		q.Why = fmt.Sprintf("partition %d of topic %s is receiving records, but its event time stays at %s", t.ID.Partition, in.Topic, plan.TimeText(in.Watermark))
	}
	if time, offset := in.Times.Reached(); time == in.Watermark && time > now.UnixMilli() {
		q.Why += fmt.Sprintf(", a time in the future from the record at offset %d", offset)
	}
	if in.Writer >= 0 {
		q.Why += fmt.Sprintf("; it waits for partition %d of the upstream input", in.Writer)
	}
	return q
}

// ofWindows returns the queues of the operators that leave out their open windows. While an app catches up after a reset, those
// are only old windows, which keep their results.
func (s *Stalls) ofWindows(t *Task) (queues []queue) {
	for _, w := range t.Standing.Skipped {
		q := queue{Stall: Stall{Place: InWindows, Subject: w.Operator, Task: t.ID}, waits: !s.catchesUp[0], patience: s.limits.Patience}
		q.Why = "input is gone, so the windows that begin at or before " + plan.TimeText(w.Until) + " get no further result"
		queues = append(queues, q)
	}
	return queues
}

// ofSink returns the queue for a sink partition. Its patience allows for the one-minute write timeout.
func (s *Stalls) ofSink(h report.SinkHealth) queue {
	q := queue{
		Stall: Stall{Place: InSink, Subject: h.Sink, Task: NoTask, partition: h.Partition},
		waits: h.Lag > 0, moves: h.Position, patience: 2*s.limits.Patience + 2*s.limits.Commit, backlog: &Partition{End: h.Position + h.Lag, Lag: h.Lag},
	}
	if h.Failure != nil {
		q.waits = true
		q.patience = s.failingPatience()
		q.Why = h.Failure.Error
	} else if h.WaitsFor != "" {
		q.Why = fmt.Sprintf("the target needs its records in time order, so partition %d waits for %s", h.Partition, h.WaitsFor)
	} else if q.waits {
		q.Why = fmt.Sprintf("%d offsets wait in partition %d, and the target has not answered", h.Lag, h.Partition)
	}
	return q
}

// waitsAt says why a reader gets no records at an offset.
func waitsAt(partition int32, p Partition, offset int64) string {
	switch {
	case p.End < 0:
		return fmt.Sprintf("waits for partition %d to get a leader", partition)
	case offset >= p.Stable:
		return fmt.Sprintf("waits for the end of a transaction that is open at offset %d of partition %d, with %d offsets from there on: `leat txn list` shows its producer",
			p.Stable, partition, p.End-p.Stable)
	}
	return fmt.Sprintf("does not get past offset %d of partition %d, which ends at %d", offset, partition, p.End)
}

func (t *Task) explain(why string) string {
	why = "task " + t.ID.String() + " " + why
	if t.Failure != nil {
		return withError(why, t.Failure.Error)
	}
	return why
}

func withError(why, err string) string {
	if err == "" {
		return why
	}
	return why + "; the last error: " + err
}

// reach returns the approximate length of an operator's windows, or 0 if it has none.
func reach(o *plan.Operator) time.Duration {
	w := o.Windows
	switch {
	case w == nil:
		return 0
	case w.Calendar != nil:
		return 31 * 24 * time.Hour
	}
	return time.Duration(min(max(w.SizeMS, w.GapMS, w.BeforeMS, w.AfterMS), year)) * time.Millisecond
}
