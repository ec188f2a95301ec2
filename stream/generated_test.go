package stream_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/generate"
	"github.com/leatlog/leat/internal/testenv/model"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// Generated programs give the results of the model in real processes that are killed. LEAT_TEST_PROGRAMS is their number.
func TestGeneratedPrograms(t *testing.T) {
	slow.Test(t)
	if testing.Short() {
		t.Skip("it runs processes")
	}
	t.Parallel()
	runGenerated(t, 6, func(t *testing.T) *cluster { return newCluster(t) })
}

func TestGeneratedProgramsOnKafka(t *testing.T) {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "group.initial.rebalance.delay.ms=0")
	runGenerated(t, 30, func(t *testing.T) *cluster { return clusterAt(t, address) })
}

func runGenerated(t *testing.T, programs int, connect func(*testing.T) *cluster) {
	if n, err := strconv.Atoi(os.Getenv("LEAT_TEST_PROGRAMS")); err == nil {
		programs = n
	}
	for seed := range uint64(programs) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := newGeneratedRun(t, connect(t), seed)
			processes, kills, rest := []int{1, 3, 2, 1}[seed%4], seed%3, r.Writes()
			backlog := slices.IndexFunc(append(rest, generate.Write{}), func(w generate.Write) bool { return !w.AtStart })
			backlog = max(backlog, len(rest)*r.random.IntN(3)/2)
			r.write(rest[:backlog])
			rest = rest[backlog:]
			for n := range processes {
				r.start(n)
			}
			await.True(t, "a task runs", func() bool { return r.ledger.has("") })
			for range kills {
				part := r.random.IntN(len(rest) + 1)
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

// generatedRun is one run of a generated program.
type generatedRun struct {
	*cluster
	generate.Case
	random    *rand.Rand
	dir       string
	ledger    *ledger
	processes map[int]*process
	producer  *client.Producer
	// written has the number of records in the partitions of the sources.
	written map[client.Partition]int64
	// differs is the result of the last comparison.
	differs error
}

func newGeneratedRun(t *testing.T, c *cluster, seed uint64) *generatedRun {
	r := &generatedRun{
		cluster: c, Case: generate.ForCluster(seed, nil), random: rand.New(rand.NewPCG(seed, 1)), dir: t.TempDir(),
		processes: map[int]*process{}, written: map[client.Partition]int64{},
	}
	for id, s := range r.Program {
		if s.Op == model.From || s.Op == model.Global || s.Op == model.To || s.Fails {
			c.topic(r.Topic(id), r.PartitionsOf(id))
		}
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
			t.Logf("%v\nthe error of a run in memory: %v\n%sthe end of the log:\n%s", r.differs, r.Check(), r.GoTest("InMemory"), text[max(0, len(text)-8000):])
		}
	})
	return r
}

func (r *generatedRun) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *generatedRun) start(n int) {
	instance := fmt.Sprint("process-", n)
	r.processes[n] = r.ledger.start(r.t, victim{
		Addr: r.addr, Prefix: r.prefix, Dir: filepath.Join(r.dir, instance), Instance: instance,
		Generated: &generate.Case{Program: r.Program, Partitions: r.Partitions},
	})
}

// write writes each record after the one before it is acknowledged. The pauses spread the records over many commits.
func (r *generatedRun) write(writes []generate.Write) {
	for _, w := range writes {
		topic := r.prefix + r.Topic(w.Step)
		to, err := r.producer.Topic(r.t.Context(), topic)
		r.check(err)
		r.check(to.Append(w.Partition, w.Timestamp, w.Key, w.Value, nil))
		r.check(r.producer.Flush(r.t.Context()))
		if r.Program[w.Step].Op == model.From {
			r.written[client.Partition{Topic: topic, Partition: w.Partition}]++
		}
		if len(r.processes) > 0 {
			time.Sleep(time.Duration(r.random.IntN(10)) * time.Millisecond)
		}
	}
}

// verify waits until the app has read its input and written the results. Then it stops the processes, and compares all that they have committed.
func (r *generatedRun) verify() {
	await.True(r.t, "the app has read its input", func() bool {
		committed, err := r.client.CommittedSoFar(r.t.Context(), r.prefix+"app", nil)
		for p, end := range r.written {
			if committed[p].Offset < end {
				return false
			}
		}
		return err == nil
	})
	await.True(r.t, "the results are those of the model", func() bool { return r.compare() == nil })
	for _, p := range r.processes {
		r.check(p.stdin.Close())
	}
	for _, p := range r.processes {
		<-p.ended
	}
	r.check(r.compare())
}

func (r *generatedRun) compare() error {
	r.differs = r.Compare(func(step int) (records []plan.Record) {
		for _, record := range readCommitted(r.t, r.addr, r.prefix+r.Topic(step)) {
			records = append(records, plan.Record{Key: record.Key, Value: record.Value, Timestamp: record.Timestamp.UnixMilli()})
		}
		return records
	})
	return r.differs
}
