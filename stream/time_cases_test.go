package stream_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/internal/testenv/timecase"
)

// Generated topologies give the results of the batch computation in real processes that are killed. LEAT_TIME_CASES is the
// number of cases.
func TestTimeCases(t *testing.T) {
	slow.Test(t)
	if testing.Short() {
		t.Skip("it runs processes")
	}
	t.Parallel()
	cases := 4
	if n, err := strconv.Atoi(os.Getenv("LEAT_TIME_CASES")); err == nil {
		cases = n
	}
	runTimeCases(t, cases, func(t *testing.T) *cluster { return newCluster(t) })
}

func TestTimeCasesOnKafka(t *testing.T) {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t))
	runTimeCases(t, len(timecase.Operators), func(t *testing.T) *cluster { return clusterAt(t, address) })
}

const timeCasePartitions = 3

func runTimeCases(t *testing.T, cases int, connect func(*testing.T) *cluster) {
	for seed := range uint64(cases) {
		tc := timecase.Generate(seed, timeCasePartitions)
		processes, backlog := []int{3, 3, 1}[seed%3], seed%2 == 0
		t.Run(fmt.Sprintf("%d/%s/processes=%d/backlog=%v", seed, tc.Name(), processes, backlog), func(t *testing.T) {
			r := newTimeRun(t, connect(t), tc, seed)
			rest := tc.Input
			if backlog {
				r.write(rest[:len(rest)*3/4])
				rest = rest[len(rest)*3/4:]
			}
			for n := range processes {
				r.start(n)
			}
			await.True(t, "a task runs", func() bool { return r.ledger.has("") })
			for kills := 3; kills > 0; kills-- {
				part := r.random.IntN(len(rest))
				r.write(rest[:part])
				rest = rest[part:]
				n := r.random.IntN(processes)
				r.processes[n].kill()
				r.start(n)
			}
			r.write(rest)
			r.verify()
		})
	}
}

// timeRun is one run of a generated topology.
type timeRun struct {
	*cluster
	timecase.Case
	random    *rand.Rand
	dir       string
	ledger    *ledger
	processes map[int]*process
	producer  *client.Producer
}

func newTimeRun(t *testing.T, c *cluster, tc timecase.Case, seed uint64) *timeRun {
	r := &timeRun{cluster: c, Case: tc, random: rand.New(rand.NewPCG(seed, 1)), dir: t.TempDir(), processes: map[int]*process{}}
	for _, name := range []string{"events", "rows", "out"} {
		c.topic(name, timeCasePartitions)
	}
	log, err := os.Create(filepath.Join(r.dir, "log"))
	r.check(err)
	r.ledger = &ledger{ran: map[string]bool{}, log: log}
	r.producer, err = c.client.NewProducer(t.Context(), client.ProducerConfig{})
	r.check(err)
	t.Cleanup(func() {
		r.producer.Close()
		r.check(log.Close())
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the end of the log:\n%s", text[max(0, len(text)-8000):])
		}
	})
	return r
}

func (r *timeRun) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *timeRun) start(n int) {
	instance := fmt.Sprint("process-", n)
	r.processes[n] = r.ledger.start(r.t, victim{
		Addr: r.addr, Prefix: r.prefix, Dir: filepath.Join(r.dir, instance), Instance: instance,
		TimeCase: &timecase.Case{Stages: r.Stages, Operator: r.Operator},
	})
}

// write writes each record after the one before it is acknowledged. The pauses spread the records over many commits.
func (r *timeRun) write(events []timecase.Event) {
	for _, e := range events {
		to, err := r.producer.Topic(r.t.Context(), r.prefix+e.Topic)
		r.check(err)
		r.check(to.Append(e.Partition, e.At, []byte("any"), []byte(e.Value), nil))
		r.check(r.producer.Flush(r.t.Context()))
		if len(r.processes) > 0 {
			time.Sleep(time.Duration(r.random.IntN(10)) * time.Millisecond)
		}
	}
}

// verify waits for as many results as are expected, stops the processes, and compares all that they have committed.
func (r *timeRun) verify() {
	want, seen := r.Results(), 0
	if len(want) > 0 {
		r.reader(r.prefix+"out").until(fmt.Sprint("the last of ", len(want), " results"), func(plan.Record) bool {
			seen++
			return seen == len(want)
		})
	}
	for _, p := range r.processes {
		r.check(p.stdin.Close())
	}
	for _, p := range r.processes {
		<-p.ended
	}
	var got []string
	for _, record := range readCommitted(r.t, r.addr, r.prefix+"out") {
		got = append(got, string(record.Value))
	}
	if difference := timecase.Difference(got, want); difference != "" {
		r.t.Error(difference)
	}
}
