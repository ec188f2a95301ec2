package longevity

import (
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A source that is added or brought back has a backlog, which the model's single clock can't describe. So this file gives
// the app a further branch whose results don't depend on order: it counts the records of some topics by value. The producers
// of all topics keep writing, whether or not the app reads them.

// tally is one version of that branch.
type tally struct {
	name    string
	reads   []string
	version int
	past    model.Past
}

func (t tally) addTo(top *topology.Topology) {
	var streams []*topology.Stream[string, string]
	for _, topic := range t.reads {
		streams = append(streams, top.From(topology.NewTopic(topic, serde.String, generate.Strict), topology.OnError(topology.Skip())))
	}
	all := streams[0]
	if len(streams) > 1 {
		all = all.Merge(streams[1:]...)
	}
	version := topology.Version(t.version)
	switch t.past {
	case model.FromNow:
		version = version.FromNow()
	case model.FromRetained:
		version = version.FromRetained()
	}
	byValue := all.GroupBy(t.name+"-by-value", func(v string) string { return v })
	byValue.Count(t.name, version).To(topology.NewTopic(t.name, serde.String, serde.Int64))
}

// sourceLife is a life with a tally.
type sourceLife struct {
	*life
	tally  tally
	topics []string
	// included lists the topics whose records the counts must include. If the app no longer reads one, stoppedAt
	// has its last offsets.
	included  []string
	stoppedAt map[client.Partition]client.Offset
	// base has the rows that the output had at life.since.
	base map[string]int64
	// clock is the last record's timestamp.
	clock int64
}

const tallyPartitions = 2

// changeSources adds, removes and replaces sources, and brings them back, also across a reset or a restore.
func changeSources(l *life) {
	if l.hasCompactedInput() {
		return
	}
	l.names++
	s := &sourceLife{life: l, tally: tally{name: fmt.Sprint(l.prefix, "tally", l.names), version: 1}}
	for i := range 3 {
		s.topics = append(s.topics, fmt.Sprint(s.tally.name, "-in", i))
	}
	for _, topic := range append(slices.Clip(s.topics), s.tally.name) {
		l.must(l.client.CreateTopics(l.t.Context(), client.NewTopic{Name: topic, Partitions: tallyPartitions, Replication: -1, Config: keepsAll}))
	}
	first := s.topics[:1+l.IntN(2)]
	s.switchTo(first)
	s.switchTo(s.otherSources())
	switch l.IntN(4) {
	case 0:
		s.reset()
	case 1:
		s.undo(func() { s.switchTo(s.otherSources()) })
	case 2:
		s.switchTo(s.otherSources())
	}
	s.switchTo(first)

	next := l.program
	next.Extend = func(top *topology.Topology) { top.Dropped(s.tally.name) }
	l.must(l.deploy(next))
	l.program.Extend = nil
}

// otherSources adds, removes or replaces one of the present sources.
func (s *sourceLife) otherSources() []string {
	reads := slices.Clone(s.tally.reads)
	unread := without(s.topics, reads)
	i := s.IntN(len(reads))
	switch {
	case len(unread) == 0, len(reads) > 1 && s.oneIn(3):
		s.note("source: removed")
		return slices.Delete(reads, i, i+1)
	case s.oneIn(2):
		s.note("source: added")
		return append(reads, unread[s.IntN(len(unread))])
	}
	s.note("source: replaced")
	reads[i] = unread[s.IntN(len(unread))]
	return reads
}

func without(topics, others []string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return slices.Contains(others, topic) })
}

// switchTo deploys a tally with other sources. Suppose that the deploy adds a source, and the counts include a topic that the
// app no longer reads. Only then may it be refused, or rebuild the tally without that topic.
func (s *sourceLife) switchTo(reads []string) {
	s.resetIfOffsetsAreGone(reads)
	mayRefuse := len(without(reads, s.tally.reads)) > 0 && len(without(s.included, reads)) > 0
	s.tally.reads = reads
	s.included = slices.Concat(reads, without(s.included, reads))
	for _, past := range []model.Past{model.FromRetained, model.FromNow} {
		if !mayRefuse || s.compare().Class != deploy.Incompatible {
			break
		}
		s.note("source: refused, tries " + string(past))
		s.tally.version++
		s.tally.past = past
		s.included = reads
	}
	isRebuilt := func(d deploy.Decision) bool {
		return d.Store == s.tally.name && (d.Action == deploy.Replay || d.Action == deploy.CatchUp)
	}
	if mayRefuse && slices.ContainsFunc(s.compare().Decisions, isRebuilt) {
		s.included = reads
	}
	s.say("the tally becomes %+v", s.tally)
	s.whileFlowing(s.nextRecords(), s.oneIn(4), func() { s.must(s.deploy(s.next())) })
	stoppedAt := map[client.Partition]client.Offset{}
	maps.Copy(stoppedAt, s.stoppedAt)
	maps.Copy(stoppedAt, s.committed())
	s.stoppedAt = stoppedAt
	s.awaitCounts()
}

// resetIfOffsetsAreGone checks that a source can't return if the counts include it, and a restore has deleted its offsets. It
// then follows the advice.
func (s *sourceLife) resetIfOffsetsAreGone(reads []string) {
	committed := s.committed()
	wouldCountTwice := slices.ContainsFunc(reads, func(topic string) bool {
		_, found := committed[client.Partition{Topic: topic}]
		return slices.Contains(s.included, topic) && !slices.Contains(s.tally.reads, topic) && !found
	})
	if !wouldCountTwice {
		return
	}
	returned := *s
	returned.tally.reads = reads
	s.checkRefused(returned.next())
	s.note("source: refused, because its offsets are gone")
	s.reset()
}

func (s *sourceLife) next() generate.Case {
	next := s.program
	next.Extend = s.tally.addTo
	return next
}

func (s *sourceLife) compare() deploy.Comparison {
	compared, err := admin.ComparePlan(s.t.Context(), s.build(s.next()), s.config("plan", newLine(0)))
	s.must(err)
	s.say("%v", compared)
	return s.decodeComparison(compared)
}

func (s *sourceLife) nextRecords() (records []inputRecord) {
	for i := range loadSize {
		s.clock++
		topic := s.topics[i%len(s.topics)]
		text := fmt.Sprint(topic, "-", s.IntN(3))
		if s.oneIn(8) {
			text = generate.Malformed
		}
		records = append(records, keyedRecord(topic, tallyPartitions, text, s.clock))
	}
	return records
}

func (s *sourceLife) reset() {
	s.losesState = len(without(s.included, s.tally.reads)) > 0
	reset(s.life)
	s.losesState = false
	s.base = nil
	s.included = s.tally.reads
	s.awaitCounts()
}

// undo runs a change between a save and a restore.
func (s *sourceLife) undo(change func()) {
	s.base = s.counts()
	saved := *s
	s.undoWithSavepoint(change)
	s.tally = saved.tally
	s.included = saved.included
	s.stoppedAt = saved.stoppedAt
	s.awaitCounts()
}

// counts returns the rows of the tally's output.
func (s *sourceLife) counts() map[string]int64 {
	rows := map[string]int64{}
	maps.Copy(rows, s.base)
	for _, r := range s.read(s.tally.name, s.since.offsets) {
		delete(rows, string(r.Key))
		if r.Value != nil {
			n, err := serde.Int64.Decode(r.Value)
			s.must(err)
			rows[string(r.Key)] = n
		}
	}
	return rows
}

func (s *sourceLife) awaitCounts() {
	s.await("the tally has counted each record once", func() bool {
		want := map[string]int64{}
		for _, topic := range s.included {
			for _, r := range s.read(topic, nil) {
				if slices.Contains(s.tally.reads, topic) || r.Offset < s.stoppedAt[client.Partition{Topic: topic, Partition: r.Partition}].Offset {
					want[string(r.Value)]++
				}
			}
		}
		got := s.counts()
		s.differs = fmt.Errorf("the tally has %v, and should have %v", got, want)
		return maps.Equal(got, want)
	})
}
