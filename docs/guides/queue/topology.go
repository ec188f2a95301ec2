package main

import (
	"errors"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Job is a message to deliver.
type Job struct {
	To   string `json:"to"`
	Text string `json:"text"`
}

// Result is a job's outcome so far.
type Result struct {
	Job      Job    `json:"job"`
	Attempts int    `json:"attempts"`
	Error    string `json:"error,omitempty"` // from the last attempt
}

// All three topics are keyed by job ID.
var (
	jobs   = topology.NewTopic("queue-jobs", serde.String, serde.JSON[Job](), topology.Partitions(4))
	done   = topology.NewTopic("queue-done", serde.String, serde.JSON[Result](), topology.Partitions(4))
	failed = topology.NewTopic("queue-failed", serde.String, serde.JSON[Result](), topology.Partitions(4))
)

const (
	maxAttempts = 5
	firstPause  = time.Second // before the first retry; doubles after each failure
)

// queueTopology returns this topology:
//
//	queue-jobs ── work ─┬─> queue-done
//	              │  ↑  └─> queue-failed, after maxAttempts
//	              waiting, until its timer fires
//
// try runs a job. The first attempt is number 1.
func queueTopology(try func(id string, j Job, attempt int) error) *topology.Topology {
	t := topology.New(topology.OnError(topology.DeadLetter("queue-unreadable")))
	w := &worker{
		try:    try,
		done:   topology.NewOutput("done", serde.String, done.Value),
		failed: topology.NewOutput("failed", serde.String, failed.Value),
	}
	w.waiting = topology.NewTimers("waiting", serde.String, serde.JSON[Result](), w.again, topology.WallClock(0))
	work := t.From(jobs).Process(topology.Processor[string, Job]{
		Process: w.take,
		Stores:  []topology.ProcessorStore{w.waiting},
		Outputs: []topology.ProcessorOutput{w.done, w.failed},
	}, topology.Named("work"))
	work.Output(w.done).To(done)
	work.Output(w.failed).To(failed)
	return t
}

// worker runs jobs.
type worker struct {
	try func(id string, j Job, attempt int) error
	// waiting holds a retry timer for each failed job.
	waiting      *topology.Timers[string, Result]
	done, failed *topology.Output[string, Result]
}

// take runs a new job.
func (w *worker) take(c *topology.ProcessorContext, r *topology.Record[string, Job]) error {
	if !r.HasKey() || !r.HasValue() {
		return errors.New("job without an id or a value")
	}
	return w.attempt(c, r.Key, Result{Job: r.Value})
}

// again runs a job whose timer has fired.
func (w *worker) again(c *topology.ProcessorContext, r *topology.Record[string, Result]) error {
	return w.attempt(c, r.Key, r.Value)
}

func (w *worker) attempt(c *topology.ProcessorContext, id string, r Result) error {
	r.Attempts++
	err := w.try(id, r.Job, r.Attempts)
	if err == nil {
		r.Error = ""
		return w.done.Forward(c, id, r)
	}
	r.Error = err.Error()
	if r.Attempts == maxAttempts {
		return w.failed.Forward(c, id, r)
	}
	pause := firstPause << (r.Attempts - 1)
	return w.waiting.Set(c, id, c.WallTime().Add(pause), r)
}
