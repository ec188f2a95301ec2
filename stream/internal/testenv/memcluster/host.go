package memcluster

import (
	"context"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// Host is a worker together with its [worker.Host] and its [worker.Cluster].
type Host struct {
	*worker.Worker
	// Fault, if set, can make a request fail: "flush", "offsets", "before end", "after end" or "alone".
	Fault func(request string) error
	// Fetch, if set, returns the greatest number of records in the next chunk of a partition. With 0, nothing arrives.
	Fetch func(client.Partition) int
	// Appended, if set, is called for each record that the worker writes.
	Appended func()

	cluster      *Cluster
	now          func() time.Time
	transactions bool
	calls        []dueCall
}

// dueCall is an operator's call, scheduled for a certain time.
type dueCall struct {
	plan.Call
	ctx  context.Context
	at   time.Time
	done func(error)
}

// NewHost returns a worker without tasks. cfg.Topics must be the cluster.
func (c *Cluster) NewHost(cfg *worker.Config) *Host {
	h := &Host{cluster: c, now: cfg.Now, transactions: cfg.ExactlyOnce}
	h.Worker = worker.New(cfg, h, h, zerolog.Nop())
	return h
}

// Run steps the worker, and runs the calls that are due one after the other, until there is nothing left to do.
func (h *Host) Run() error {
	for {
		called := h.runCall()
		worked, err := h.Step(context.Background())
		if err != nil {
			return err
		}
		if !worked && !called && h.dueCall() < 0 {
			return nil
		}
	}
}

// dueCall returns the index of the first call that is due, or -1.
func (h *Host) dueCall() int {
	h.calls = slices.DeleteFunc(h.calls, func(c dueCall) bool { return c.ctx.Err() != nil })
	return slices.IndexFunc(h.calls, func(c dueCall) bool { return !h.now().Before(c.at) })
}

// runCall runs a call that is due, and reports whether there was one.
func (h *Host) runCall() bool {
	i := h.dueCall()
	if i >= 0 {
		h.RunCall(i)
	}
	return i >= 0
}

// Calls returns the number of calls that have begun and not returned, including those that wait for their delay.
func (h *Host) Calls() int {
	h.dueCall()
	return len(h.calls)
}

// RunCall runs the ith pending call if it is due. Otherwise it returns the remaining delay.
func (h *Host) RunCall(i int) (wait time.Duration) {
	call := h.calls[i]
	wait = call.at.Sub(h.now())
	if wait > 0 {
		return wait
	}
	h.calls = slices.Delete(h.calls, i, i+1)
	ctx, cancel := context.WithTimeout(call.ctx, call.Timeout)
	defer cancel()
	call.done(call.Run(ctx))
	return 0
}

// CrashInCommit begins a commit without a transaction, and interrupts the worker before it commits the offsets.
func (h *Host) CrashInCommit() error {
	ctx, crash := context.WithCancel(context.Background())
	defer crash()
	h.transactions = false
	h.Fault = func(request string) error {
		if request == "offsets" {
			crash()
		}
		return ctx.Err()
	}
	return h.Commit(ctx)
}

func (h *Host) fault(request string) error {
	if h.Fault == nil {
		return nil
	}
	return h.Fault(request)
}

// Start implements worker.Host, as do the three methods after it.
func (h *Host) Start(work func()) worker.Job {
	work()
	return finished{}
}

func (h *Host) Call(ctx context.Context, call plan.Call, done func(error)) {
	if call.Slot != nil { // calls run one at a time here, so a slot is always free
		call.Slot.Grant(0)
	}
	h.calls = append(h.calls, dueCall{call, ctx, h.now().Add(call.Delay), done})
}

func (h *Host) Jitter() float64 { return 0 }
func (h *Host) Fenced()         {}

// finished is a job that is done.
type finished struct{}

func (finished) Done() bool { return true }
func (finished) Wait()      {}

// FetchSource implements worker.Cluster, as do the methods after it.
func (h *Host) FetchSource(_ plan.Source, p client.Partition, _ [16]byte, from int64) worker.Feed {
	return &feed{host: h, partition: p, next: from}
}

func (h *Host) FetchChangelog(p client.Partition, _ [16]byte, from int64) worker.Feed {
	return &feed{host: h, partition: p, next: from}
}

func (h *Host) ReplaceProducer(context.Context) (worker.Producer, error) {
	return &producer{host: h}, nil
}
