package pgsource

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/wake"
)

const (
	// gatherTime is how long a new lead waits for the sources, so that they needn't catch up one by one. After an outage,
	// each source retries within five seconds.
	gatherTime = 6 * time.Second
	// batchBytes is the size at which the lead passes on its events, even though more have arrived.
	batchBytes = 32 << 10
	// A source may fall behind the lead by queueBytes or by queueBatches. After that, the lead waits for it.
	queueBytes   = 4 << 20
	queueBatches = 4096
)

// lead reads the database's changes for all sources that have caught up with it.
//
// It normally reads the permanent slot. If another process is reading that slot, the lead reads a temporary copy. That happens
// while a deploy loads a new table, and while a suspended process still has its connection. The other process won't confirm
// the permanent slot past any such copy, so this one can take over without a gap.
type lead struct {
	*session
	stream *replication
	probes probeQueue
	// lastConnected is when a probe last saw the lead's connection on the server.
	lastConnected time.Time
	// changed receives a value when a transaction has changed a table.
	changed chan struct{}

	mu sync.Mutex
	// next is the LSN from which a new subscription would receive every transaction in full.
	next          pglogrepl.LSN
	subscriptions []*subscription
}

// subscription is one source's queue of events.
type subscription struct {
	// from is the LSN from which the transactions are complete. The queue may begin with the rest of an earlier one.
	from    pglogrepl.LSN
	batches chan batch
	room    *semaphore.Weighted // in bytes
	ctx     context.Context
	cancel  context.CancelFunc
}

type batch struct {
	events []event
	bytes  int
}

// weight is the room that a batch takes in a queue. A huge batch takes all of it.
func (b batch) weight() int64 { return int64(min(max(b.bytes, queueBytes/queueBatches), queueBytes)) }

// startLead sets s.lead, and runs it until the session ends.
func (s *session) startLead(ctx context.Context) error {
	isTaken, err := s.ensureSlot(ctx)
	if err != nil {
		return err
	}
	l := &lead{session: s, lastConnected: time.Now(), changed: make(chan struct{}, 1)}
	if isTaken {
		l.stream, err = s.openCopy(ctx)
	} else {
		l.stream, err = s.openSlot(ctx, s.db.names.slot, s.db.names.publications()...)
	}
	if err != nil {
		return err
	}
	l.next = l.stream.start
	s.lead = l
	l.stream.inBackground(func(ctx context.Context) error {
		err := l.sendProbes(ctx)
		if ctx.Err() == nil {
			s.stop(err) // at once, because the lead may be waiting for a source
		}
		return err
	})
	s.running.Go(func() {
		err := l.run()
		l.stream.close()
		// The server can never decode the changes from a time at which a publication didn't exist. Only a new slot gets past them.
		if hasCode(err, undefinedObject) && !l.readsCopy() {
			err = errors.Join(err, s.dropSlot(ctx, s.db.names.slot))
		}
		s.stop(err)
	})
	return nil
}

func (l *lead) readsCopy() bool { return l.stream.slot != l.db.names.slot }

// run only returns with an error.
func (l *lead) run() error {
	pause.For(l.gathering, gatherTime)
	var b batch
	for {
		e, ok, err := l.stream.next()
		if err != nil {
			return err
		}
		if ok {
			if e.change == nil {
				e.caughtUp = l.probes.takeReached(e.decoded, e.sentAt)
			}
			b.events = append(b.events, e)
			b.bytes += e.bytes
		}
		isDue := b.bytes >= batchBytes || !l.stream.hasBuffered()
		if isDue && len(b.events) > 0 {
			l.publish(b)
			b = batch{}
		}
	}
}

// publish adds a batch to each subscription, and waits if one is full.
func (l *lead) publish(b batch) {
	last := b.events[len(b.events)-1]
	next := last.decoded
	if last.change != nil {
		next = last.transaction.CommitLSN + 1
	}
	l.mu.Lock()
	l.next = max(l.next, next)
	l.subscriptions = slices.DeleteFunc(l.subscriptions, func(s *subscription) bool { return s.ctx.Err() != nil })
	subscriptions := slices.Clone(l.subscriptions)
	l.mu.Unlock()

	for _, s := range subscriptions {
		if s.room.Acquire(s.ctx, b.weight()) == nil { // otherwise the subscription has ended
			s.batches <- b
		}
	}
	if slices.ContainsFunc(b.events, func(e event) bool { return e.change != nil }) {
		wake.Up(l.changed)
	}
}

// position returns the LSN at which a new subscription would begin.
func (l *lead) position() pglogrepl.LSN {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// subscribe returns a queue with the lead's further events. It lasts until it is canceled, or until ctx ends.
func (l *lead) subscribe(ctx context.Context) *subscription {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &subscription{from: l.next, batches: make(chan batch, queueBatches), room: semaphore.NewWeighted(queueBytes)}
	s.ctx, s.cancel = context.WithCancel(ctx)
	l.subscriptions = append(l.subscriptions, s)
	return s
}

// receive waits for the next events.
func (s *subscription) receive() ([]event, error) {
	select {
	case b := <-s.batches:
		s.room.Release(b.weight())
		return b.events, nil
	case <-s.ctx.Done():
		return nil, context.Cause(s.ctx)
	}
}
