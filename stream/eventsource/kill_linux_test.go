package eventsource_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/testenv/bankcase"
)

// TestBankSurvivesKills runs a bank on three processes and three brokers, and kills and pauses them under load. The
// checks are in package bankcase. LEAT_DURATION sets how long to inject faults, and LEAT_SEED selects them. By default,
// only two faults are injected.
func TestBankSurvivesKills(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	survive(t, startLeat, 0)
}

func TestBankSurvivesKillsOnKafka(t *testing.T) { survive(t, startKafka, 2*time.Minute) }

const bankPartitions = 3

func killedBank() bankcase.Bank {
	return bankcase.New(time.Second, eventsource.Partitions(bankPartitions))
}

// trial is a run of the kill test.
type trial struct {
	*cluster
	brokers, apps []*procs.Process
	bank          bankcase.Bank
	// clients get their replies from the owners, and topicClients from the topics.
	clients, topicClients map[string]*eventsource.Client[bankcase.State]
	start                 time.Time
	// answered counts completed calls, and retries counts attempts that got no reply.
	answered, tries, retries atomic.Int64
}

func survive(t *testing.T, startBrokers func(*testing.T) ([]*procs.Process, []string), duration time.Duration) {
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("LEAT_DURATION"), duration.String()))
	seed, seedErr := strconv.ParseUint(cmp.Or(os.Getenv("LEAT_SEED"), "1"), 10, 64)
	if err = errors.Join(err, seedErr); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), duration+8*time.Minute)
	defer cancel()
	r := newTrial(ctx, t, startBrokers)
	var callers sync.WaitGroup
	var stop atomic.Bool
	histories := make([][]bankcase.Call, 8)
	defer func() { cancel(); callers.Wait() }()
	for n := range histories {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(n+1)))
			for caller := bankcase.NewCaller(fmt.Sprint("caller", n), random); !stop.Load() && ctx.Err() == nil; r.answered.Add(1) {
				call := r.call(caller.Next())
				caller.Saw(call)
				histories[n] = append(histories[n], call)
				time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
			}
		})
	}
	injected := r.disturb(rand.New(rand.NewPCG(seed, 0)), duration)
	stop.Store(true)
	callers.Wait()

	r.until("the sagas finish", func() error {
		events, err := r.events()
		if work := events.Unfinished(); work != "" {
			return errors.New(work)
		}
		return err
	})
	calls, final := slices.Concat(histories...), bankcase.Reads()
	for i := range final {
		final[i] = r.call(final[i])
	}
	events, err := r.events()
	r.must(errors.Join(err, r.died()))
	for _, violation := range bankcase.Check(calls, final, events) {
		t.Error(violation)
	}
	t.Logf("seed %d: %d calls, %d retries, %d events\n%v\n%v", seed, len(calls), r.retries.Load(),
		len(events[bankcase.Accounts])+len(events[bankcase.Transfers])+len(events[bankcase.Audits]), bankcase.Summary(calls, events), injected)
}

func newTrial(ctx context.Context, t *testing.T, startBrokers func(*testing.T) ([]*procs.Process, []string)) *trial {
	r := &trial{cluster: &cluster{t: t, ctx: ctx}, bank: killedBank(), clients: map[string]*eventsource.Client[bankcase.State]{}, start: time.Now()}
	r.topicClients = map[string]*eventsource.Client[bankcase.State]{}
	var addresses []string
	r.brokers, addresses = startBrokers(t)
	r.config = stream.Config{Bootstrap: addresses}
	var err error
	r.admin, err = client.New(client.Config{Bootstrap: addresses})
	r.must(err)
	t.Cleanup(r.admin.Close)
	r.until("three brokers have registered", func() error {
		brokers, err := r.admin.Brokers(ctx)
		if len(brokers) < 3 {
			return errors.Join(err, fmt.Errorf("there are %d", len(brokers)))
		}
		return nil
	})
	for _, name := range bankcase.Names {
		for _, topic := range []string{name + "-commands", name + "-replies"} {
			r.must(r.admin.CreateTopics(ctx, client.NewTopic{Name: topic, Partitions: bankPartitions, Replication: 3}))
		}
		r.clients[name] = r.client(r.bank[name], nil)
		r.topicClients[name] = r.topicClient(r.bank[name])
	}
	for n := range 3 {
		r.apps = append(r.apps, startProcess(t, fmt.Sprint("app ", n), child("bank", append([]string{t.TempDir()}, addresses...)...)))
	}
	return r
}

// until repeats a check until it succeeds. No process may end by itself meanwhile.
func (r *trial) until(what string, check func() error) {
	r.t.Helper()
	for err := check(); err != nil; err = check() {
		r.must(r.died())
		if r.ctx.Err() != nil || r.t.Failed() {
			r.t.Fatalf("gave up waiting until %s: %v", what, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// died returns an error if a process has ended by itself.
func (r *trial) died() error {
	for _, p := range slices.Concat(r.brokers, r.apps) {
		if p.Died() {
			return fmt.Errorf("%s has ended: %s", p.Name, p.LastWords())
		}
	}
	return nil
}

// call repeats a call with the same id until it has a reply. Each attempt waits longer, because on a slow machine every reply can take seconds.
func (r *trial) call(c bankcase.Call) bankcase.Call {
	options := []eventsource.SendOption{eventsource.ID(c.ID)}
	if c.Expect != nil {
		options = append(options, eventsource.IfVersion(*c.Expect))
	}
	patience := time.Second
	for c.Began = time.Since(r.start); c.Result == bankcase.Unknown && r.ctx.Err() == nil; c.Ended = time.Since(r.start) {
		ctx, cancel := context.WithTimeout(r.ctx, patience)
		patience += patience / 4
		entity := r.clients[c.Entity]
		if r.tries.Add(1)%3 == 0 { // so retries also cross from one path to the other
			entity = r.topicClients[c.Entity]
		}
		var err error
		if c.Command == nil {
			c.State, c.Version, err = entity.State(ctx, c.Key)
		} else {
			var reply eventsource.Reply
			reply, err = entity.Send(ctx, c.Key, c.Command, options...)
			c.Version = reply.Version
		}
		switch _, rejected := errors.AsType[*eventsource.Rejection](err); {
		case err == nil:
			c.Result = bankcase.Accepted
		case rejected:
			c.Result = bankcase.Rejected
		case errors.Is(err, eventsource.ErrConflict):
			c.Result = bankcase.Conflict
		case errors.Is(err, eventsource.ErrFailed), errors.Is(err, eventsource.ErrExpired), errors.Is(err, eventsource.ErrIDReused):
			r.t.Errorf("%+v: %v", c, err)
			c.Result = bankcase.Failed
		default:
			r.retries.Add(1)
			<-ctx.Done()
		}
		cancel()
	}
	return c
}

// fault kills or pauses some processes at once.
type fault struct {
	name          string
	brokers, apps int
	kills         bool
}

var faults = []fault{
	{"kill a broker and an app", 1, 1, true}, {"pause a broker and an app", 1, 1, false},
	{"kill an app", 0, 1, true}, {"pause an app", 0, 1, false}, {"kill a broker", 1, 0, true}, {"pause a broker", 1, 0, false},
	{"kill all apps", 0, 3, true}, {"kill all brokers", 3, 0, true},
}

// disturb injects faults while the callers are busy, and returns their numbers.
func (r *trial) disturb(random *rand.Rand, duration time.Duration) map[string]int {
	progress := func() {
		goal := r.answered.Load() + 50
		r.until("the callers get replies", func() error {
			if missing := goal - r.answered.Load(); missing > 0 {
				return fmt.Errorf("%d are missing", missing)
			}
			return nil
		})
	}
	some := func(all []*procs.Process, n int) []*procs.Process {
		random.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
		return all[:n]
	}
	counts := map[string]int{}
	progress()
	schedule := procs.Schedule(random, duration, faults)
	longest := 2 * sessionTimeout
	if duration == 0 {
		schedule = slices.All(faults[:2])
		longest = sessionTimeout
	}
	for _, f := range schedule {
		r.must(r.died())
		victims := slices.Concat(some(r.brokers, f.brokers), some(r.apps, f.apps))
		for _, p := range victims {
			r.t.Logf("%v: %s: %s", time.Since(r.start).Round(time.Millisecond), f.name, p.Name)
			p.Signal(syscall.SIGSTOP)
			if f.kills {
				p.Kill()
			}
		}
		time.Sleep(time.Duration(random.Int64N(int64(longest))))
		for _, p := range victims {
			p.Signal(syscall.SIGCONT)
			if f.kills {
				r.must(p.Start())
			}
		}
		counts[f.name]++
		progress()
	}
	return counts
}

// events reads the committed events from their topics.
func (r *trial) events() (bankcase.Events, error) {
	all := bankcase.Events{}
	for _, name := range bankcase.Names {
		topic := r.bank[name].Events()
		if err := r.readTopic(topic.Name, bankPartitions, func(raw *record.Record) error {
			e, err := topic.Value.Decode(raw.Value)
			all[name] = append(all[name], e)
			return err
		}); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// readTopic passes on the committed records of a topic. It waits for the transactions that are open.
func (c *cluster) readTopic(topic string, partitions int32, each func(*record.Record) error) error {
	for n := range partitions {
		p := client.Partition{Topic: topic, Partition: n}
		end, err := c.admin.ListOffset(c.ctx, p, client.LatestOffset)
		if err == nil {
			err = c.admin.ReadRange(c.ctx, p, 0, end, true, each)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
