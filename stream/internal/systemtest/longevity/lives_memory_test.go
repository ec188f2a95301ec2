package longevity

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/stream/streamtest"
)

// These lives consist only of edits, and have no broker, kills or lost records. So they can try many more programs.
func TestEditsInMemory(t *testing.T) {
	runInMemory(t, seeds(t, slow.Rounds(1, 60)), returnsAtRandom)
}

func returnsAtRandom(m memoryLife, _ int) bool { return m.oneIn(4) }

// Each of these seeds has failed once.
func TestFoundEdits(t *testing.T) {
	slow.Test(t)
	runInMemory(t, []uint64{653, 684, 1156, 1262, 1329, 1340, 20532, 93013, 93036, 94028, 200098, 200106, 300206, 300326, 500022, 600073}, returnsAtRandom)
	runInMemory(t, []uint64{743, 752, 1436, 20324, 20340}, returnsAtRandom)
	runInMemory(t, []uint64{3195, 6598}, returnsTwice)
}

// runInMemory runs a life for each seed. returns decides whether a life's next edit is a return to the previous program.
func runInMemory(t *testing.T, seeds []uint64, returns func(m memoryLife, edit int) bool) {
	counts := &counts{notes: map[string]int{}}
	for _, seed := range seeds {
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
			afterInput := streamtest.StartAt(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)) // the guards distrust times ahead of the clock
			m := memoryLife{l, streamtest.New(t, l.program.Build(""), afterInput, streamtest.Partitions(l.partitions), streamtest.ManualCommit())}
			const edits = 4
			portion := l.feed.Left() / (edits + 1)
			for edit := range edits {
				m.process(l.feed.Next(portion))
				m.edit(len(m.program.Deploys) > 0 && returns(m, edit))
			}
			m.process(l.feed.Next(portion / 2))
			m.carryOut(m.proposeMistake(m.facts()), m.facts())
			m.process(l.feed.Next(portion / 4))
			m.carryOut(m.proposeMigration(m.facts()), m.facts())
			m.changeTTL(portion / 8)
			m.changeJoin(portion / 8)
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
	return sealed.Open(m.driver).Cluster()
}

func (m memoryLife) append(writes []generate.Write) {
	for _, r := range m.recordsOf(writes) {
		m.memory().Append(r.to, r.Record)
	}
}

// process runs some records and a fence, and compares the results.
func (m memoryLife) process(writes []generate.Write) {
	writes = slices.Concat(writes, m.feed.Fence())
	m.say("%d records are written, up to the time %d", len(writes), writes[len(writes)-1].Reached)
	m.append(writes)
	m.finishInput()
	m.must(m.feed.SoFar(m.program).Expect().Compare(m.output))
}

func (m memoryLife) finishInput() {
	for range 3 {
		m.commit()
		m.driver.Advance(time.Minute) // quiet partitions become idle
	}
	m.driver.Commit()
}

// commit processes the records so far. Each retry of a failing function needs a round.
func (m memoryLife) commit() {
	m.driver.Commit()
	for retry := 0; m.canFail() && retry < 40; retry++ {
		m.driver.Advance(10 * time.Millisecond)
		m.driver.Commit()
	}
}

func (m memoryLife) output(step int) []plan.Record {
	topic := m.topic(step)
	if m.whole.Program[step].How.Sink {
		topic = plan.SinkTopic(m.memory().Manifest.App, topic)
	}
	return slices.Concat(m.memory().Log[topic]...)
}

func (m memoryLife) edit(returns bool) {
	facts := m.facts()
	var p *proposal
	if returns {
		p = m.proposeRollback(facts)
	} else {
		p = m.proposeEdits(facts, generate.Edits...)
	}
	if p != nil {
		m.checkFirstAdvice(m.compareAfterRetention(p.Next), p, m.compareAfterRetention)
	}
	m.carryOut(p, facts)
}

// changeTTL gives a table another time-to-live, if the program has such a table. It then rebuilds the table or a store downstream,
// in the same deploy or in the next.
func (m memoryLife) changeTTL(portion int) {
	if !m.program.HasExpiringTable() {
		return
	}
	deploys := [][]generate.Edit{{generate.ChangeTTL}, {generate.RaiseAfterTTL}}
	if m.oneIn(2) {
		deploys = [][]generate.Edit{{generate.ChangeTTL, generate.RaiseAfterTTL}}
	}
	m.deployEach(deploys, portion)
}

// changeJoin gives a stream join another window or kind twice, if the program has such a join. It may raise a version at the
// same time or in between, and then rolls back.
func (m memoryLife) changeJoin(portion int) {
	if !m.program.HasStreamJoin() {
		return
	}
	second := [][]generate.Edit{{generate.ChangeJoin}, {generate.RaiseVersion}, {generate.ChangeJoin, generate.RaiseVersion}}[m.IntN(3)]
	m.deployEach([][]generate.Edit{{generate.ChangeJoin}, second, {generate.ChangeJoin}}, portion)
	m.process(m.feed.Next(portion))
	m.edit(len(m.program.Deploys) > 0)
}

// deployEach makes one deploy for each list of edits, with a portion of the input before each.
func (m memoryLife) deployEach(deploys [][]generate.Edit, portion int) {
	for _, edits := range deploys {
		m.process(m.feed.Next(portion))
		p := m.propose(m.program.Program, m.facts(), 6, func(e *generate.Editor, _ int) (what []string) {
			for _, edit := range edits {
				e.Apply(edit)
				what = append(what, string(edit))
			}
			return what
		})
		m.carryOut(p, m.facts())
	}
}

func (m memoryLife) facts() generate.Facts {
	return m.feed.Extend(generate.Facts{KeepsChangelogs: true, Unfinished: unfinishedSteps(m.memory().Manifest)})
}

func (m memoryLife) carryOut(p *proposal, facts generate.Facts) {
	for round := 0; p != nil && round < mostRefusals; round++ {
		m.introduce(p)
		compared := m.compare(p.Next)
		m.checkComparison(compared, p)
		m.checkFirstAdvice(compared, p, m.compare)
		m.checkVerdict(p, facts)
		if len(p.Refusals) == 0 {
			m.lastPlan = compared
			m.deploy(p, facts)
			return
		}
		if p.Refusals[generate.LosesRecords] != nil && !says(m.driver.Deploy(p.Next.Build("")), "the rebuild would lose history") {
			m.t.Fatal("the verification hasn't refused the rebuild")
		}
		p = m.proposeWaysOut(p, facts)
	}
}

func (m memoryLife) compare(next generate.Case) *deploy.Comparison {
	compared, err := m.memory().Compare(plan.Open(m.compile(next)))
	m.must(err)
	return compared.Comparison
}

// compareAfterRetention pretends that all inputs have lost their oldest records, which leads to many more refusals.
func (m memoryLife) compareAfterRetention(next generate.Case) *deploy.Comparison {
	running := m.memory().Manifest
	history := &deploy.History{Commits: m.memory().Offsets(), Losses: map[string]deploy.Loss{}}
	for _, t := range running.Topics {
		history.Losses[t.Topic] = deploy.Loss{Beginning: t.Role == "source"}
	}
	compared, err := deploy.Advised(m.compare(next).Program, func(edited *manifest.Manifest) (*deploy.Comparison, error) {
		return deploy.NewComparison(running, edited, history), nil
	})
	m.must(err)
	return compared
}

// deploy cuts over at the fence, or somewhere in a load if the model can tell the results.
func (m memoryLife) deploy(p *proposal, facts generate.Facts) {
	load := m.prepareLoad(p, facts)
	if load == nil || !load.IsKnown() || m.oneIn(2) {
		m.must(m.driver.Deploy(p.Next.Build("")))
		m.program = p.Next
		return
	}
	m.note("cutover: under load")
	m.feed = load.feed
	before := m.IntN(len(load.writes) + 1)
	m.say("the deploy comes after %d of %d records", before, len(load.writes))
	m.append(load.writes[:before])
	m.commit()
	next, _ := load.Result(false)
	err := m.driver.Deploy(next.Build(""))
	// The driver has committed all work, so results are overdue only if the rebuild has seen records that the app hasn't.
	owesResults := load.ChangesRecords() && m.owesResults(err, load.MayOwe())
	if owesResults {
		m.note(refusedForDueResults)
	}
	if owesResults || says(err, "--drain") { // the driver's commit leaves the records and timers that wait for a quiet partition
		m.finishInput()
		err = m.driver.Deploy(next.Build(""))
	}
	// An added input can be ahead of the join's old ones. Their results then fall due only if the previous program keeps running.
	if load.AddsOrder() && m.owesResults(err, load.MayOwe()) {
		m.append(load.writes[before:])
		before = len(load.writes)
		m.finishInput()
		err = m.driver.Deploy(next.Build(""))
	}
	m.must(err)
	m.program = next
	m.process(load.writes[before:])
}
