// Package expect checks an app's records against what its program has declared: the expectations in its topology, and the
// fields in its structs.
//
// No single process can tell whether an expectation is met. Its own partitions may be quiet while others are busy, and it
// may have started a second ago. So each task commits its counts with its offsets, as a [checkpoint.Tally], and a [Judge] adds
// up the tallies of all tasks. The counts live in the cluster, so a new Judge in another process reaches the same verdict.
//
// For the same reason, [Fields] examines records that are read back from the cluster, not those that one process has seen.
package expect

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// Judge decides which of an app's expectations aren't met. It is not safe for concurrent use.
type Judge struct{ checks []*check }

// check is the state for one expectation.
type check struct {
	plan.Expectation
	// sources lists the topics whose committed offsets carry the operator's tallies.
	sources []string
	// upstream has the topics whose records can reach the operator. See [plan.Physical.Upstream].
	upstream [][]string
	// silence is nil unless the operator's next record is overdue.
	silence *silence
}

// NewJudge returns the judge for an app.
func NewJudge(p *plan.Physical, app string) *Judge {
	j := &Judge{}
	for _, sub := range p.SubTopologies {
		sources := sub.SourceTopics(app)
		for _, e := range sub.Expectations {
			feeds := func(s plan.Source) bool { return reaches(&sub, s.Operator, e.Operator) }
			j.checks = append(j.checks, &check{Expectation: e, sources: sources, upstream: p.Upstream(app, sub.ID, feeds)})
		}
	}
	return j
}

// reaches reports whether the records of one operator can flow to another.
func reaches(sub *plan.SubTopology, from, to string) bool {
	reached := map[string]bool{from: true}
	for _, o := range sub.Operators {
		if slices.ContainsFunc(o.Inputs, func(input string) bool { return reached[input] }) {
			reached[o.Name] = true
		}
	}
	return reached[to]
}

// Topics returns the topics whose end offsets must be in the snapshots passed to Observe. It returns none if the app
// has no expectations.
func (j *Judge) Topics() (topics []string) {
	for _, c := range j.checks {
		topics = append(topics, slices.Concat(c.upstream...)...)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// Observe takes the next snapshot, and describes the expectations that aren't met, by operator.
func (j *Judge) Observe(s *progress.Snapshot) map[string][]string {
	unmet := map[string][]string{}
	for _, c := range j.checks {
		tally, found := c.tallyIn(s)
		var measured string
		switch {
		case !found:
		case c.IsShare():
			measured = c.judgeShare(tally.Count())
		default:
			measured = c.judgeSilence(s, tally)
		}
		if measured != "" {
			unmet[c.Operator] = append(unmet[c.Operator], fmt.Sprintf("expected %v, but %s", c.Expectation, measured))
		}
	}
	return unmet
}

// tallyIn sums the latest tallies of all tasks. found is false while some tasks still run a version without the
// expectation. Those tasks don't count their records, so the sum could raise a false alarm.
func (c *check) tallyIn(s *progress.Snapshot) (sum checkpoint.Tally, found bool) {
	var latest []*checkpoint.Task // by partition
	for _, topic := range c.sources {
		for i := range s.Topics[topic] {
			task := &s.Topics[topic][i].Checkpoint.Task
			if i == len(latest) {
				latest = append(latest, task)
			} else if task.Commits > latest[i].Commits {
				latest[i] = task
			}
		}
	}
	sum = checkpoint.NewTally(c.Expectation, s.Began)
	for _, task := range latest {
		if tally, counts := task.Tallies.For(c.Expectation); counts {
			sum = sum.Merge(c.Expectation, tally)
			found = true
		} else if task.Commits > 0 {
			return sum, false
		}
	}
	return sum, found
}

// judgeShare describes the measured share if it misses the limit, and otherwise returns "".
//
// If 0.5% of all records are late, then one in ten samples of 20 records has a late one, which is 5% of that sample. To keep chance from
// alerting, a count must miss the limit by two standard deviations. That margin becomes negligible as the count grows.
func (c *check) judgeShare(count plan.Count) string {
	due := float64(count.All) * c.GoodShare()
	margin := 2 * math.Sqrt(due*(1-c.GoodShare()))
	if count.All < plan.FewestRecords || float64(count.Good) >= due-margin {
		return ""
	}
	records := max(0, count.Good)
	verb := "passed"
	switch c.Measure {
	case plan.MatchedAtLeast:
		verb = "matched"
	case plan.LateAtMost:
		records = count.All - records
		verb = "were late"
	}
	return fmt.Sprintf("%s of the last %s records %s (%.4g%%)", humanize.Comma(records), humanize.Comma(count.All), verb, 100*float64(records)/float64(count.All))
}

// judgeSilence describes the time since the last record if that is too long, and otherwise returns "".
func (c *check) judgeSilence(s *progress.Snapshot, tally checkpoint.Tally) string {
	since := max(tally.Since, tally.Last)
	lasted := time.Duration(s.Began-since) * time.Millisecond
	if lasted <= c.Period {
		c.silence = nil
		return ""
	}
	if c.silence == nil || c.silence.since != since {
		c.silence = &silence{since: since, stages: c.upstream}
	}
	switch {
	case !c.silence.isConfirmed(s):
		return ""
	case tally.Last == 0:
		return fmt.Sprintf("there has been no record since the counting began %v ago", lasted.Round(time.Second))
	}
	return fmt.Sprintf("the last record was %v ago, at %s", lasted.Round(time.Second), plan.TimeText(tally.Last))
}

// silence distinguishes a missing record from one that is waiting in a backlog.
//
// Suppose that the app was down for an hour while its producer kept writing. The last counted record is an hour old,
// but the producer is fine. So a silence counts only after the app has processed everything that was upstream when
// the record became overdue. Those offsets are fixed, so the wait ends even if the app always has some lag.
type silence struct {
	since int64
	// stages lists the groups of upstream topics that the app has yet to catch up on, in data flow order. ends holds the
	// offsets that it must reach in stages[0].
	stages [][]string
	ends   map[string][]int64
}

func (q *silence) isConfirmed(s *progress.Snapshot) bool {
	for len(q.stages) > 0 {
		if q.ends == nil {
			if slices.ContainsFunc(q.stages[0], s.Offline) {
				return false
			}
			q.ends = map[string][]int64{}
			for _, topic := range q.stages[0] {
				q.ends[topic] = s.Ends(topic)
			}
		}
		for topic, ends := range q.ends {
			for i, p := range s.Topics[topic] {
				caughtUp := p.End != progress.Unknown && p.Processed >= p.End // a recreated topic may never reach its previous end
				if i < len(ends) && p.Processed < ends[i] && !caughtUp {
					return false
				}
			}
		}
		q.stages = q.stages[1:]
		q.ends = nil
	}
	return true
}
