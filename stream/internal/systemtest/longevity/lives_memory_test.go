package longevity

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/generate"
	"github.com/leatlog/leat/internal/testenv/memcluster"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testhook"
	"github.com/leatlog/leat/stream/streamtest"
)

// These lives consist only of edits, and have no broker, kills or lost records. So they can try many more programs.
func TestEditsInMemory(t *testing.T) {
	counts := &counts{notes: map[string]int{}}
	for _, seed := range seeds(t, slow.Rounds(5, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			l := &life{t: t, Rand: rand.New(rand.NewPCG(seed, 4)), began: time.Now(), note: counts.note}
			l.whole = generate.ForLife(seed, generate.Changes)
			l.program = l.whole
			l.partitions = l.whole.Partitions
			l.feed = generate.NewFeed(l.whole)
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("the life, with no broker:\n%s\n%s", strings.Join(l.story, "\n"), l.feed.Into(l.program).Listing())
				}
			})
			m := memoryLife{l, streamtest.New(t, l.program.Build(""), streamtest.Partitions(l.partitions), streamtest.ManualCommit())}
			const edits = 4
			portion := l.feed.Left() / (edits + 1)
			for range edits {
				m.process(l.feed.Next(portion))
				m.edit()
			}
			m.process(l.feed.Rest())
		})
	}
	t.Log(counts)
}

type memoryLife struct {
	*life
	driver *streamtest.Driver
}

func (m memoryLife) memory() *memcluster.Cluster {
	return testhook.ClusterOf(m.driver).(*memcluster.Cluster)
}

// process runs some records and a fence, and compares the results.
func (m memoryLife) process(writes []generate.Write) {
	writes = slices.Concat(writes, m.feed.Fence())
	m.say("%d records are written, up to the time %d", len(writes), writes[len(writes)-1].Reached)
	for _, w := range writes {
		m.memory().Append(client.Partition{Topic: m.topic(w.Step), Partition: w.Partition}, w.Record)
	}
	for range 3 {
		m.driver.Commit()
		for retry := 0; m.canFail() && retry < 40; retry++ { // each retry of a failing function needs a round
			m.driver.Advance(10 * time.Millisecond)
			m.driver.Commit()
		}
		m.driver.Advance(time.Minute) // quiet partitions become idle
	}
	m.driver.Commit()
	m.must(m.feed.SoFar(m.program).CompareLife(m.output))
}

func (m memoryLife) output(step int) []plan.Record {
	topic := m.topic(step)
	if m.whole.Program[step].How.Sink {
		topic = plan.SinkTopic(m.memory().Manifest.App, topic)
	}
	return slices.Concat(m.memory().Log[topic]...)
}

func (m memoryLife) edit() {
	facts := m.feed.Extend(generate.Facts{})
	var p *proposal
	if len(m.program.Deploys) > 0 && m.oneIn(4) {
		p = m.proposeRollback(facts)
	} else {
		p = m.proposeEdits(facts, generate.Edits...)
	}
	for round := 0; p != nil && round < mostRefusals; round++ {
		m.introduce(p)
		compared, err := m.memory().Compare(plan.Open(m.build(p.Next)))
		m.must(err)
		m.checkComparison(compared.Comparison, p)
		if len(p.Refusals) == 0 {
			m.must(m.driver.Deploy(p.Next.Build("")))
			m.program = p.Next
			return
		}
		p = m.proposeWaysOut(p, facts)
	}
}
