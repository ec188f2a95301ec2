package appsim

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	kafka "github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/testenv/bankcase"
	"github.com/leatlog/leat/topology"
)

// bank is the program that tests event sourcing, using the entities and checks from package bankcase. Its callers
// write commands and read replies in the raw topic format, as a program in another language would. Faults specific to
// the bank are in bank_time.go.
type bank struct {
	*streamApp
	entities bankcase.Bank
	remember time.Duration
	skipped  time.Duration // total time that the calendar has skipped

	calls, final []bankcase.Call
	// replies has an entry for each pending call, keyed by the call header's value.
	replies map[string]*bankReply
	// busy counts the callers with a call in progress. holds counts the callers that currently keep the calendar from
	// skipping ahead.
	busy, holds int
	reading     bool // the final reads have begun
}

// bankReply is the part of a reply that the checks need.
type bankReply struct {
	Version int64
	State   bankcase.State
	Error   struct{ Code, Reason string }
	// committed holds the app's committed offsets when a direct reply was sent, to check that the commit came first. It
	// is nil for a reply from the topic.
	committed map[brokersim.TopicPartition]int64
}

func newBank(a *streamApp) *bank {
	s := a.c.s
	b := &bank{streamApp: a, remember: s.Between(10*time.Minute, time.Hour), replies: map[string]*bankReply{}}
	b.entities = bankcase.New(s.Between(time.Second, 10*time.Second), eventsource.Remember(b.remember))
	a.clock = b.newClock
	a.listeners = bankListeners{b}
	return b
}

func (a *bank) topology() *topology.Topology { return a.entities.Topology() }

func (a *bank) start() {
	c := a.c
	s := a.c.s
	a.startHosts(3)
	for n := range 4 {
		x := a.newCaller()
		caller := bankcase.NewCaller(fmt.Sprint("caller", n), rand.New(rand.NewPCG(s.Random.Uint64(), 0)))
		c.Go(func() { x.run(caller) })
	}
	for _, tp := range brokersim.PartitionsOf([]string{entityinfo.Replies.Of(bankcase.Accounts), entityinfo.Replies.Of(bankcase.Transfers)}) {
		x := c.NewClient()
		c.Go(func() { a.readReplies(x, tp) })
	}
	c.Go(a.newCaller().repeatOldRecords)
	c.Go(a.passTime)
	c.Go(a.stayAway)
}

func (a *bank) refused(string, string) bool { return false }

func (a *bank) needsOrder() bool { return false }

// mayDrop lets an entity reject a record that is too old to be checked for duplicates. This can't hide a lost saga
// message, because the saga would never finish, which fails the run.
func (a *bank) mayDrop(_ string, _ plan.DropReason, err error) bool {
	if !strings.Contains(fmt.Sprint(err), "outcomes of that time are not known") {
		return false
	}
	a.c.stats.RecordsExpired++
	return true
}

// lacks implements program. It also starts the final reads once all callers and sagas are done.
func (a *bank) lacks() string {
	if a.busy > 0 {
		return fmt.Sprintf("%d callers wait", a.busy)
	}
	if a.reading {
		return ""
	}
	if work := a.events().Unfinished(); work != "" {
		return work
	}
	a.reading = true
	a.busy = 1
	x := a.newCaller()
	a.c.Go(func() {
		x.begin()
		for _, read := range bankcase.Reads() {
			a.final = append(a.final, x.call(read))
		}
		a.busy--
	})
	return "the final reads"
}

func (a *bank) events() bankcase.Events {
	all := bankcase.Events{}
	for _, name := range bankcase.Names {
		topic := a.entities[name].Events()
		for _, tp := range brokersim.PartitionsOf([]string{topic.Name}) {
			records := a.c.CommittedSoFar(tp) // ignore open transactions, which WaitsFor checks
			for _, r := range records {
				e, err := topic.Value.Decode(r.Value)
				if err != nil {
					a.c.Fail("I13: %v at offset %d: %v", tp, r.Offset, err)
					return nil
				}
				all[name] = append(all[name], e)
			}
		}
	}
	return all
}

func (a *bank) checkOutput() {
	for _, violation := range bankcase.Check(a.calls, a.final, a.events()) {
		a.c.Fail("I13: %s", violation)
	}
	a.c.stats.CallsChecked += len(a.calls)
}

// readReplies passes the replies in a partition to the calls that wait for them.
func (a *bank) readReplies(x *brokersim.Client, tp brokersim.TopicPartition) {
	for s, next := a.c.s, int64(0); ; {
		got := x.Fetch(tp, next, time.Second)
		if got == nil {
			s.Sleep(s.Between(20*time.Millisecond, 500*time.Millisecond))
		}
		if got == nil || len(got.Batches) == 0 {
			continue
		}
		for _, r := range got.Committed() {
			if len(r.Headers) > 0 {
				a.takeReply(string(r.Headers[0].Value), r.Value, nil)
			}
		}
		next = got.Next()
	}
}

// takeReply delivers a reply, if its call is still waiting.
func (a *bank) takeReply(call string, value []byte, committed map[brokersim.TopicPartition]int64) {
	if earlier, waits := a.replies[call]; !waits || earlier != nil {
		return
	}
	reply := &bankReply{committed: committed}
	if err := json.Unmarshal(value, reply); err != nil {
		a.c.Fail("I13: the reply to call %s: %v", call, err)
	}
	a.replies[call] = reply
}

// headersOf returns a call's headers. Each attempt picks its reply path at random, so a retry may use a different
// path.
func (a *bank) headersOf(call string) []record.Header {
	random := a.c.s.Random
	headers := []record.Header{{Key: plan.HeaderCall, Value: []byte(call)}}
	if random.IntN(3) > 0 {
		headers = append(headers, record.Header{Key: plan.HeaderListener, Value: []byte(call)})
	}
	if random.IntN(2) > 0 {
		headers = append(headers, record.Header{Key: plan.HeaderReplyPartition, Value: fmt.Append(nil, random.Int32N(brokersim.AppPartitions+1))})
	}
	return headers
}

// bankListeners connects the waiting calls to every process, even to one that is fenced or cut off from the cluster. It
// implements [worker.Listeners] and [worker.Listener].
type bankListeners struct{ bank *bank }

func (l bankListeners) Port() worker.Port { return worker.Port{} }

func (l bankListeners) Find(id string) (worker.Listener, bool) {
	_, waits := l.bank.replies[id]
	return l, waits
}

// Send delivers a direct reply, but drops one in 20 until the cluster heals.
func (l bankListeners) Send(r worker.Reply) {
	if c := l.bank.c; c.Healed() || c.s.Random.IntN(20) > 0 {
		c.stats.DirectReplies++
		l.bank.takeReply(r.Call, r.Value, l.bank.group.Promised())
	}
}

// Cut would tell callers that replies may be lost. It does nothing here, because the callers retry after a timeout
// anyway.
func (l bankListeners) Cut() {}

// bankCaller is a client that calls the bank's entities, one call at a time.
type bankCaller struct {
	*inputProducer
	bank  *bank
	tries int
	// lastID is the ID of the latest command. firstSent is the calendar time of that command's first attempt.
	lastID    string
	firstSent time.Time
}

func (a *bank) newCaller() *bankCaller {
	return &bankCaller{inputProducer: a.c.newInputProducer(), bank: a}
}

func (x *bankCaller) run(caller *bankcase.Caller) {
	a := x.bank
	s := x.bank.c.s
	for x.begin(); !a.c.Healed(); s.Sleep(s.Between(time.Millisecond, 500*time.Millisecond)) {
		a.busy++
		call := x.call(caller.Next())
		caller.Saw(call)
		a.calls = append(a.calls, call)
		a.busy--
	}
}

// call retries a call until it receives a reply. It gives up once the entity may have forgotten the command's outcome.
func (x *bankCaller) call(c bankcase.Call) bankcase.Call {
	a := x.bank
	s := x.bank.c.s
	retry := c.ID != "" && c.ID == x.lastID
	if c.ID != "" && !retry {
		x.lastID = c.ID
		x.firstSent = a.now()
	}
	var reply *bankReply
	for c.Began = s.Elapsed(); reply == nil; retry = c.ID != "" {
		if retry && a.now().Sub(x.firstSent) > a.remember-inTransit {
			return c
		}
		reply = x.try(c, retry)
	}
	c.Ended = s.Elapsed()
	c.Version = reply.Version
	c.State = reply.State
	switch reply.Error.Code {
	case "":
		c.Result = bankcase.Accepted
	case "rejected", "conflict", "failed": // mayDrop checks the reason of a failure
		c.Result = bankcase.Result(reply.Error.Code)
	case "expired":
	default:
		a.c.Fail("I13: %+v got the error %+v", c, reply.Error)
	}
	return c
}

// try sends a call once, and waits a while for its reply.
func (x *bankCaller) try(c bankcase.Call, retry bool) *bankReply {
	a := x.bank
	s := x.bank.c.s
	value := []byte(`{"kind":"read","state":true}`)
	at := a.now()
	if c.Command != nil {
		var err error
		if value, err = a.entities[c.Entity].Commands().Value.Append(nil, eventsource.Command{ID: c.ID, IfVersion: c.Expect, Data: c.Command}); err != nil {
			a.c.Fail("I13: %v", err)
		}
	}
	patience := s.Between(10*time.Millisecond, 4*time.Second)
	x.tries++
	name := fmt.Sprint(x.client.Address(), "-", x.tries)
	a.replies[name] = nil
	defer delete(a.replies, name)
	if retry {
		a.c.stats.CommandsRetried++
		a.holds++
	}
	command := record.Record{Timestamp: at.UnixMilli(), Key: []byte(c.Key), Value: value, Headers: a.headersOf(name)}
	stored := x.write(entityinfo.Commands.Of(c.Entity), command)
	if retry {
		a.holds--
	}
	for end := s.Elapsed() + patience; a.replies[name] == nil && s.Elapsed() < end; {
		s.Sleep(10 * time.Millisecond)
	}
	a.checkCommitted(stored, a.replies[name])
	return a.replies[name]
}

// checkCommitted checks that a direct reply was sent only after its command was committed. The linearizability check
// would rarely catch an early reply, because after an abort the next owner usually makes the same decision.
func (a *bank) checkCommitted(command *brokersim.Batch, reply *bankReply) {
	if reply == nil || reply.committed == nil {
		return
	}
	if next := reply.committed[command.TopicPartition]; next <= command.Offset {
		a.c.Fail("I13: offset %d of %v was answered while the committed offset was %d", command.Offset, command.TopicPartition, next)
	}
}

// write produces a record, retrying until it is acknowledged.
func (x *bankCaller) write(topic string, r record.Record) *brokersim.Batch {
	return x.produce(brokersim.TopicPartition{Topic: topic, Partition: kafka.PartitionOf(r.Key, brokersim.AppPartitions)}, r)
}
