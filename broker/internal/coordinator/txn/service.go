package txn

import (
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Service handles the transaction APIs. It routes each request to the transactional ID's shard, and converts between
// protocol versions. Each method calls respond exactly once. A Service is safe for concurrent use.
type Service struct {
	shards coordinator.Router[*Shard]
	cfg    ServiceConfig

	mu       sync.Mutex
	starting map[string]*kmsg.InitProducerIDRequest // the newest request, by transactional id, until it is answered
	waiting  map[string]*waiters                    // by transactional id
}

// ServiceConfig configures a [Service]. All fields are required.
type ServiceConfig struct {
	// Partitions returns the number of partitions of `__transaction_state`.
	Partitions func() int32
	// AfterFunc calls f on another goroutine after d.
	AfterFunc func(d time.Duration, f func())
	// NewProducerID allocates an unused producer id.
	NewProducerID func(done func(id int64, err *kerr.Error))
}

func NewService(runtime *coordinator.Runtime, cfg ServiceConfig) *Service {
	shards := coordinator.Router[*Shard]{Runtime: runtime, TopicSize: cfg.Partitions}
	return &Service{shards: shards, cfg: cfg, starting: map[string]*kmsg.InitProducerIDRequest{}, waiting: map[string]*waiters{}}
}

const (
	// patience is how long a request waits for the previous transaction to complete. Waiting here is faster than letting
	// a Kafka client back off and retry.
	patience = 200 * time.Millisecond
	// patiencePoll is the maximum time between retries. Complete usually triggers a retry sooner. Polling covers the
	// cases where the shard is dropped, or the request only starts waiting after Complete has run.
	patiencePoll = 20 * time.Millisecond
)

// waiters are the requests that wait for the end of a transaction.
type waiters struct{ retries []func() }

// await calls retry when the ID's transaction completes, or after patiencePoll at the latest.
func (s *Service) await(id string, retry func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.waiting[id]
	if w == nil {
		w = &waiters{}
		s.waiting[id] = w
		s.cfg.AfterFunc(patiencePoll, func() { s.wake(id, w) })
	}
	w.retries = append(w.retries, retry)
}

// wake retries the requests that are waiting on a transactional ID. If only is non-nil, wake does nothing unless that
// particular set of waiters is still waiting. The caller must not hold a shard's lock.
func (s *Service) wake(id string, only *waiters) {
	s.mu.Lock()
	w := s.waiting[id]
	if w == nil || (only != nil && only != w) {
		s.mu.Unlock()
		return
	}
	delete(s.waiting, id)
	s.mu.Unlock()
	for _, retry := range w.retries {
		retry()
	}
}

// again runs an event on the shard of a transactional id, and repeats it for a while if the answer is
// CONCURRENT_TRANSACTIONS. It allocates a producer id if the event needs one.
func (s *Service) again(id string, event func(shard *Shard, now time.Time, fresh int64, answer func(Answer)) coordinator.Result, give func(Answer)) {
	tries := int(patience / patiencePoll)
	var try func(fresh int64)
	try = func(fresh int64) {
		answer := func(a Answer) {
			switch {
			case a.Err == errNeedsID:
				// The lock of the shard is held here, so this needs another goroutine.
				s.cfg.AfterFunc(0, func() {
					s.cfg.NewProducerID(func(id int64, err *kerr.Error) {
						if err != nil {
							give(failure(err))
							return
						}
						try(id)
					})
				})
			case a.Err == kerr.ConcurrentTransactions && tries > 0:
				tries--
				s.await(id, func() { try(fresh) })
			default:
				give(a)
			}
		}
		s.shards.For(id, func(shard *Shard, now time.Time) coordinator.Result {
			return event(shard, now, fresh, answer)
		}, func(err *kerr.Error) { answer(failure(err)) })
	}
	try(-1)
}

func (s *Service) InitProducerID(r *kmsg.InitProducerIDRequest, client wire.Client, respond func(*kmsg.InitProducerIDResponse)) {
	s.start(r)
	s.again(*r.TransactionalID, func(shard *Shard, now time.Time, fresh int64, answer func(Answer)) coordinator.Result {
		if s.replaced(r) {
			answer(failure(errReplaced))
			return coordinator.Result{}
		}
		return shard.InitProducerID(r, client, fresh, now, answer)
	}, func(a Answer) {
		if a.Err == errReplaced {
			a.Err = kerr.ConcurrentTransactions
		}
		s.started(r)
		out := r.ResponseKind().(*kmsg.InitProducerIDResponse)
		out.ErrorCode = wire.Code(coordinator.Fenced(a.Err, r.Version < 4))
		out.ProducerID = a.ProducerID
		out.ProducerEpoch = a.Epoch
		respond(out)
	})
}

// errReplaced means that a newer InitProducerID request for the same transactional ID arrived while this request was
// waiting. The client may have abandoned the older request, and completing it would fence the producer that sent the
// newer request.
var errReplaced = &kerr.Error{Message: "REPLACED", Code: -3, Description: "a newer request for the producer id has arrived"}

func (s *Service) start(r *kmsg.InitProducerIDRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starting[*r.TransactionalID] = r
}

func (s *Service) replaced(r *kmsg.InitProducerIDRequest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.starting[*r.TransactionalID] != r
}

func (s *Service) started(r *kmsg.InitProducerIDRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.starting[*r.TransactionalID] == r {
		delete(s.starting, *r.TransactionalID)
	}
}

// AddPartitions adds partitions to a transaction, waiting briefly if the previous transaction is still completing.
func (s *Service) AddPartitions(r *Partitions, byBroker bool, done func(*kerr.Error)) {
	s.again(r.TransactionalID, func(shard *Shard, now time.Time, _ int64, answer func(Answer)) coordinator.Result {
		return shard.AddPartitions(r, byBroker, now, func(err *kerr.Error) { answer(Answer{Err: err}) })
	}, func(a Answer) { done(a.Err) })
}

// VerifyPartitions checks that partitions belong to the open transaction. See [Shard.VerifyPartitions] for the
// results.
func (s *Service) VerifyPartitions(r *Partitions, done func(err *kerr.Error, each []*kerr.Error)) {
	var got []*kerr.Error
	s.again(r.TransactionalID, func(shard *Shard, _ time.Time, _ int64, answer func(Answer)) coordinator.Result {
		return shard.VerifyPartitions(r, func(err *kerr.Error, each []*kerr.Error) {
			got = each
			answer(Answer{Err: err})
		})
	}, func(a Answer) { done(a.Err, got) })
}

func (s *Service) EndTxn(r *kmsg.EndTxnRequest, respond func(*kmsg.EndTxnResponse)) {
	s.again(r.TransactionalID, func(shard *Shard, now time.Time, fresh int64, answer func(Answer)) coordinator.Result {
		return shard.End(r, fresh, now, answer)
	}, func(a Answer) {
		out := r.ResponseKind().(*kmsg.EndTxnResponse)
		out.ErrorCode = wire.Code(coordinator.Fenced(a.Err, r.Version < 2))
		out.ProducerID = a.ProducerID
		out.ProducerEpoch = a.Epoch
		respond(out)
	})
}

// Complete records that all of a prepared transaction's markers have been written, and calls done once that record is
// committed or has failed. Repeated calls succeed. Requests for the next transaction resume immediately, so that
// their record can share a sync and a round of replication with the completion record.
func (s *Service) Complete(partition int32, p *Prepared, done func(*kerr.Error)) {
	if err := s.shards.On(partition, func(shard *Shard, now time.Time) coordinator.Result {
		return shard.Complete(p, now, done)
	}); err != nil {
		done(err)
	}
	s.wake(p.TransactionalID, nil)
}

func (s *Service) DescribeTransactions(r *kmsg.DescribeTransactionsRequest, respond func(*kmsg.DescribeTransactionsResponse)) {
	out := r.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	for _, id := range r.TransactionalIDs {
		d := Description{ErrorCode: kerr.InvalidRequest.Code, TransactionalID: id}
		if id != "" {
			s.shards.For(id, func(shard *Shard, _ time.Time) coordinator.Result {
				d = shard.Describe(id)
				return coordinator.Result{}
			}, func(err *kerr.Error) { d = Description{ErrorCode: err.Code, TransactionalID: id} })
		}
		out.TransactionStates = append(out.TransactionStates, d)
	}
	respond(out)
}

// ListTransactions handles a ListTransactions request with the transactional IDs of all shards of this node.
func (s *Service) ListTransactions(r *kmsg.ListTransactionsRequest, respond func(*kmsg.ListTransactionsResponse)) {
	out := r.ResponseKind().(*kmsg.ListTransactionsResponse)
	for _, f := range r.StateFilters {
		if !slices.Contains(kmsg.TransactionStateStrings(), f) {
			out.UnknownStateFilters = append(out.UnknownStateFilters, f)
		}
	}
	var list []Description
	var now int64 // the shards' clock, in Unix milliseconds
	err := s.shards.Each(func(_ int32, shard *Shard, at time.Time) coordinator.Result {
		now = at.UnixMilli()
		list = append(list, shard.List()...)
		return coordinator.Result{}
	})
	matches, invalid := matcher(r)
	if invalid != nil {
		err = kerr.InvalidRegularExpression
	}
	if err != nil {
		out.ErrorCode = err.Code
		respond(out)
		return
	}
	for _, d := range list {
		filtersByDuration := r.Version >= 1 && r.DurationFilterMillis >= 0
		switch {
		case len(r.StateFilters) > 0 && !slices.Contains(r.StateFilters, d.State),
			len(r.ProducerIDFilters) > 0 && !slices.Contains(r.ProducerIDFilters, d.ProducerID),
			!matches(d.TransactionalID),
			filtersByDuration && (d.StartTimestamp < 0 || now-d.StartTimestamp <= r.DurationFilterMillis):
			continue
		}
		one := kmsg.NewListTransactionsResponseTransactionState()
		one.TransactionalID = d.TransactionalID
		one.ProducerID = d.ProducerID
		one.TransactionState = d.State
		out.TransactionStates = append(out.TransactionStates, one)
	}
	respond(out)
}

// matcher returns the filter for the pattern of a request (KIP-1152).
func matcher(r *kmsg.ListTransactionsRequest) (func(id string) bool, error) {
	if r.Version < 2 || r.TransactionalIDPattern == nil || *r.TransactionalIDPattern == "" {
		return func(string) bool { return true }, nil
	}
	pattern, err := regexp.Compile(`^(?:` + *r.TransactionalIDPattern + `)$`)
	if err != nil {
		return nil, err
	}
	return pattern.MatchString, nil
}
