package eventsource_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

// rebuiltTopology runs accounts whose balance depends on the program version, the events and their order. program
// holds two numbers: the version, and how many events to apply before the process is killed (0 for never).
func rebuiltTopology(program string) *topology.Topology {
	var version, fatal int64
	if _, err := fmt.Sscan(program, &version, &fatal); err != nil {
		panic(err)
	}
	var count atomic.Int64
	top := topology.New()
	eventsource.Add(top, newAccounts(func(a Account, e Deposited) Account {
		if count.Add(1) == fatal {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
		return Account{Balance: a.Balance*(2*version+1) + e.Amount}
	}, eventsource.Version(int(version))))
	return top
}

// folded is what the test computes for a key while it writes the events: their number, and the balance for each version of the program.
type folded struct {
	events   int64
	balances [3]int64
}

// TestRebuildSurvivesKills changes the function that computes the state. One process is killed halfway through many short histories, and
// the next one in the middle of a long history. With LEAT_TEST_FULL_SIZE, that has a million events.
func TestRebuildSurvivesKills(t *testing.T) {
	slow.Test(t)
	c := newCluster(t)
	keys := 100
	short := 1000
	long := 4000
	if slow.FullSize() {
		keys = 10_000
		short = 200_000
		long = 1_000_000
		c.ctx = t.Context()
	}
	entity := newAccounts(Account.Deposited)
	want := c.importRandomDeposits(entity, keys, short, long)
	ends := func() map[client.Partition]int64 {
		ends, err := c.admin.ListOffsets(c.ctx, []client.Partition{{Topic: "accounts-events"}, {Topic: "accounts-events", Partition: 1}}, client.LatestOffset, false)
		c.must(err)
		return ends
	}
	before := ends()
	accounts := c.client(entity, nil)
	args := append([]string{t.TempDir()}, c.config.Bootstrap...)

	app := startProcess(t, "the app", child("1 0", args...))
	c.must(compareStates(c.ctx, t, accounts, want, 1))
	app.Kill()
	compared := make(chan error, 1)
	go func() { compared <- compareStates(c.ctx, t, accounts, want, 2) }()
	for _, fatal := range []int{short / 2, short + long/2} {
		app.Command = child(fmt.Sprint("2 ", fatal), args...)
		c.must(app.Start())
		select {
		case <-app.Ended():
		case err := <-compared:
			t.Fatalf("the rebuild has ended before event %d: %v", fatal, err)
		}
		if app.State().Exited() {
			t.Fatalf("the app has ended: %s", app.LastWords())
		}
	}
	app.Command = child("2 0", args...)
	c.must(app.Start())
	c.must(<-compared)
	if after := ends(); !maps.Equal(before, after) {
		t.Errorf("the topic of the events ended at %v, and now at %v", before, after)
	}
	if reply := c.send(accounts, "long", Deposit{1}); reply.Version != int64(long)+1 {
		t.Errorf("the next event has version %d", reply.Version)
	}
}

// importRandomDeposits spreads some events over many keys, and mixes them with those of the key "long".
func (c *cluster) importRandomDeposits(entity *eventsource.Entity[Account], keys, short, long int) map[string]folded {
	c.createTopic("accounts-events", forEver)
	w, err := stream.NewWriter(c.config, entity.Events())
	c.must(err)
	defer w.Close()
	want := map[string]folded{}
	random := rand.New(rand.NewPCG(1, 1))
	at := time.Now().Add(-time.Hour)
	var batch []*topology.Record[string, eventsource.Event]
	for left := short + long; left > 0; left-- {
		key := "long"
		amount := random.Int64N(1000)
		if random.IntN(left) < short {
			key = fmt.Sprint("key", random.IntN(keys))
			short--
		}
		f := want[key]
		want[key] = folded{f.events + 1, [3]int64{1: 3*f.balances[1] + amount, 2: 5*f.balances[2] + amount}}
		e := eventsource.Event{Version: f.events + 1, Key: key, Type: "Deposited", Time: at, Data: Deposited{amount}}
		batch = append(batch, &topology.Record[string, eventsource.Event]{Key: key, Value: e})
		if len(batch) == 10_000 || left == 1 {
			c.must(w.WriteRecords(c.ctx, batch...))
			batch = batch[:0]
		}
	}
	return want
}

// compareStates checks every key's state, ending with the key "long".
func compareStates(ctx context.Context, t *testing.T, accounts *eventsource.Client[Account], want map[string]folded, program int) error {
	compare := func(key string) error {
		got, version, err := accounts.State(ctx, key)
		if f := want[key]; err == nil && (got.Balance != f.balances[program] || version != f.events) {
			return fmt.Errorf("program %d: %s has %d at version %d, want %d at %d", program, key, got.Balance, version, f.balances[program], f.events)
		}
		return err
	}
	var group errgroup.Group
	group.SetLimit(len(want)/20 + 1)
	for key := range want {
		if key != "long" {
			group.Go(func() error { return compare(key) })
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	defer func(start time.Time) { t.Logf("program %d: the long history took %v", program, time.Since(start)) }(time.Now())
	return compare("long")
}

// If a rebuild outlasts the transaction timeout, the cluster aborts the open transaction and the task loses the
// rebuilt state. The retry must not fail the same way.
func TestRebuildOutlastsTheTransaction(t *testing.T) {
	slow.Test(t)
	c := newCluster(t)
	c.config.TransactionTimeout = 2 * time.Second
	var rebuilds atomic.Int32
	entity := newAccounts(func(a Account, e Deposited) Account {
		rebuilds.Add(1)
		time.Sleep(c.config.TransactionTimeout * 5 / 4)
		return a.Deposited(e)
	})
	c.createTopic("accounts-events", forEver)
	c.importDeposits(entity, "ann", 1, time.Now().Add(-time.Hour))
	other := "ben" // a key in the same task, whose events fill batches and so open the transaction
	for client.PartitionOf([]byte(other), 2) != client.PartitionOf([]byte("ann"), 2) {
		other += "n"
	}
	w, err := stream.NewWriter(c.config, entity.Commands())
	c.must(err)
	defer w.Close()
	for n := range 6 {
		c.must(w.Write(c.ctx, other, eventsource.Command{ID: fmt.Sprint(n), Data: Misbehave{strings.Repeat("x", 100<<10)}}))
	}
	c.must(w.Write(c.ctx, "ann", eventsource.Command{ID: "w", Data: Withdraw{1}}))
	c.config.CommitInterval = c.config.TransactionTimeout / 2
	accounts, _ := c.start(entity)
	c.expectState(accounts, "ann", 0, 2)
	t.Logf("the state was computed %d times", rebuilds.Load())
}
