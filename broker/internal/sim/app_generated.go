package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/timecase"
	"github.com/leatlog/leat/topology"
)

// generated is the program that tests watermarks. It has a topology and input from package timecase, with a short grace and
// some late records. Its results must equal the batch computation, whether the app runs live or finds a backlog, in one
// process or in three, and whatever the faults do to single partitions.
type generated struct {
	*streamApp
	timecase.Case
	want []string
	sent int // number of input records that were acknowledged
}

func newGenerated(a *streamApp) *generated {
	s, used := a.c.s, int32(appPartitions)
	if s.chance(150) {
		used-- // the watermark must pass the empty partition, but no other
	}
	c := timecase.Generate(s.random.Uint64(), used)
	return &generated{streamApp: a, Case: c, want: c.Results()}
}

func (a *generated) topology() *topology.Topology { return a.Topology("") }

func (a *generated) start() {
	c, s := a.c, a.c.s
	hosts, backlog := []int{1, 3, 3}[s.random.IntN(3)], s.chance(500)
	c.say("the app is %q, on %d hosts; it finds a backlog: %v", a.Name(), hosts, backlog)
	x := c.newClient()
	if backlog {
		c.outside.Go(func() {
			a.write(x, 0)
			a.startHosts(hosts)
		})
		return
	}
	a.startHosts(hosts)
	c.outside.Go(func() { a.write(x, c.cfg.Duration/time.Duration(len(a.Input))) })
}

// write writes the input, each record after the one before it is acknowledged. It pauses for up to pause between them.
func (a *generated) write(x *client, pause time.Duration) {
	s, read := a.c.s, a.sources()
	p := &producer{client: x, sequences: map[topicPartition]int32{}}
	p.begin()
	for _, e := range a.Input {
		tp, b := topicPartition{e.Topic, e.Partition}, record.NewBuilder(record.CodecNone)
		if !slices.Contains(read, e.Topic) {
			a.sent++
			continue
		}
		b.SetProducer(p.id, 0, p.sequences[tp])
		b.Append(e.At, []byte("any"), []byte(e.Value), nil)
		p.sequences[tp]++
		x.deliverAll(&outgoing{topicPartition: tp, batch: b.Build(nil)})
		if a.sent++; pause > 0 && !a.c.healed {
			s.sleep(s.between(0, pause))
		}
	}
}

func (a *generated) refused(string, string) bool { return false }

func (a *generated) mayDrop(_ string, reason plan.DropReason, _ error) bool {
	return reason == plan.DropLate || reason == plan.DropDuplicate
}

func (a *generated) needsOrder() bool { return true }

// lacks waits for missing results, because windows can close after the idle time, when all tasks have long been idle.
func (a *generated) lacks() string {
	if a.sent < len(a.Input) {
		return fmt.Sprintf("%d of %d input records are written", a.sent, len(a.Input))
	}
	if got := a.output(); len(got) < len(a.want) {
		return fmt.Sprintf("%q has %s", a.Name(), timecase.Difference(got, a.want))
	}
	return ""
}

func (a *generated) output() (values []string) {
	for _, tp := range partitionsOf([]string{"out"}) {
		records, _ := a.c.checks.committedSoFar(tp) // the app waits for the end of all transactions, see waitsFor
		for _, r := range records {
			values = append(values, string(r.Value))
		}
	}
	return values
}

func (a *generated) checkOutput() {
	got := a.output()
	if difference := timecase.Difference(got, a.want); difference != "" {
		a.c.fail("I7: %q has %s", a.Name(), difference)
	}
	a.c.stats.ResultsCompared += len(got)
}
