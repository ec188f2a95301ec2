package placement

import (
	"context"
	"io"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// surveyOffsets is how far each round of a survey reads in a partition. Another partitioner shows within a few keys.
const surveyOffsets = 4096

// survey finds out at which other topics an app would stop next, so that one edit can cover them all. A stopped join fetches
// nothing more, and other operators may be waiting for its results. So the survey reads the app's unread input itself.
// It continues in rounds for as long as the stop lasts, and writes no notes.
type survey struct {
	// next has the offsets at which the next round continues.
	next offsets
	// notes have the keys that the tasks would have noted.
	notes []keys.Note
	// edits has the topics that need a repartition, by name.
	edits map[string]keys.Input
	// hasStray marks the topics that need no further reading.
	hasStray map[string]bool
}

func newSurvey() *survey {
	return &survey{next: offsets{}, edits: map[string]keys.Input{}, hasStray: map[string]bool{}}
}

// add notes that a topic has a stray.
func (s *survey) add(rule *keys.Rule, topic string) {
	s.hasStray[topic] = true
	for _, name := range rule.For(topic).ToRepartition() {
		s.edits[name] = rule.For(name).Input
	}
}

// toRepartition returns the topics that need a repartition, in the order of their names.
func (s *survey) toRepartition() (inputs []keys.Input) {
	for _, name := range slices.Sorted(maps.Keys(s.edits)) {
		inputs = append(inputs, s.edits[name])
	}
	return inputs
}

// advance runs one round over all inputs that the process checks. v supplies the notes and skips.
func (s *survey) advance(ctx context.Context, guard *Guard, v *view) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, g := range guard.all {
		topics := g.topics()
		if len(topics.Unbegun(v.notes)) > 0 { // it is still unknown which records are exempt
			continue
		}
		for _, in := range topics.Inputs {
			if guard.byTopic[in.Topic] != g || s.hasStray[in.Topic] {
				continue
			}
			if err := s.read(ctx, g, v, topics, in); err != nil {
				return err
			}
		}
	}
	return nil
}

// read judges an input's next records, up to its first stray.
func (s *survey) read(ctx context.Context, g *group, v *view, topics keys.Group, in keys.Input) error {
	starts, ends, err := g.cfg.Client.Bounds(ctx, partitionsOf(in), true)
	if err != nil {
		return err
	}
	committed := g.readCommitted(ctx, in)
	newRule := func() *keys.Rule { return keys.NewRule(topics, slices.Concat(v.notes, s.notes)) }
	rule := newRule()
	judge := func(p client.Partition, r *plan.Record) error {
		verdict := rule.For(in.Topic).Judge(p.Partition, r)
		if verdict == keys.Unknown {
			s.notes = append(s.notes, keys.Note{Input: in, Keys: []keys.Sighting{in.Sight(r.Key, p.Partition)}})
			rule = newRule()
		}
		if verdict == keys.Misplaced && !v.skips.Covers(p, r.Offset) {
			s.add(rule, in.Topic)
			return io.EOF
		}
		return nil
	}
	for _, p := range partitionsOf(in) {
		from := max(starts[p], committed[p], s.next[p], rule.For(in.Topic).FirstChecked(p.Partition))
		to := min(ends[p], from+surveyOffsets)
		err := g.cfg.Client.ReadRange(ctx, p, from, to, true, func(r *plan.Record) error { return judge(p, r) })
		if err != nil || s.hasStray[in.Topic] {
			return err
		}
		s.next[p] = to
	}
	return nil
}
