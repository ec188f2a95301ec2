package rescale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file decides which topics to split. It reads only partition counts and offsets.

// sizes holds each topic's partition count, as of the app's last run and now.
type sizes struct{ ran, now map[string]int32 }

// ranWith returns the partition counts recorded in the manifest.
func (r *rescale) ranWith() map[string]int32 {
	ran := map[string]int32{}
	for _, t := range slices.Concat(r.manifest.Topics, r.manifest.Repartitions) {
		ran[t.Topic] = t.Partitions
	}
	return ran
}

// checkPlan returns an error unless the program has the same stores and topics as the one that ran last. The rescale
// relies on the program to tell which key owns each stored row.
func (r *rescale) checkPlan() error {
	for _, d := range deploy.Compare(r.manifest, manifest.New(r.Plan, r.ID, r.ranWith())) {
		if d.Class != deploy.Safe {
			return fmt.Errorf("the topology is not the one that ran last (operator %q: %s): rescale with the previous program, and deploy this one afterwards",
				d.Operator, d.What)
		}
	}
	return nil
}

// survey fills in r.work, or returns every reason to refuse the rescale.
func (r *rescale) survey(ctx context.Context) error {
	read, _, changelogs := r.Plan.Topics(r.ID)
	topics, err := r.Client.Topics(ctx, slices.Compact(slices.Sorted(slices.Values(slices.Concat(read, changelogs))))...)
	if err != nil {
		return err
	}
	n := sizes{r.ranWith(), map[string]int32{}}
	for name, t := range topics {
		n.now[name] = int32(len(t.Partitions))
	}
	r.stuck = slices.ContainsFunc(r.manifest.Stores, func(s manifest.Store) bool {
		return slices.ContainsFunc(s.Sources, func(topic string) bool { return n.ran[topic] > 0 && n.now[topic] > n.ran[topic] })
	})
	var refusals []error
	for i := range r.Plan.Entities { // entities go first, because their partition counts determine those of their readers
		refusals = append(refusals, r.surveyEntity(&r.Plan.Entities[i], n))
	}
	for i := range r.Plan.SubTopologies {
		sub := &r.Plan.SubTopologies[i]
		if sub.Answers() {
			continue
		}
		sources := slices.DeleteFunc(slices.Clone(sub.Sources), func(s plan.Source) bool { return s.Redrive })
		if slices.ContainsFunc(sources, func(s plan.Source) bool { return n.ran[s.FullName(r.ID)] == 0 || n.now[s.FullName(r.ID)] == 0 }) {
			r.warn("operator %q is new, or its topics are missing, so it is left out", sources[0].Operator)
		} else if worksByKey(sub) {
			refusals = append(refusals, r.surveyTogether(ctx, sub, sources, n))
		} else {
			refusals = append(refusals, r.surveySingly(ctx, sub, sources, n))
		}
	}
	if err := errors.Join(refusals...); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return nil
}

func (r *rescale) warn(format string, arguments ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, arguments...))
}

// surveyTogether adds a set of co-partitioned sources to the work, along with their sub-topology's stores.
func (r *rescale) surveyTogether(ctx context.Context, sub *plan.SubTopology, sources []plan.Source, n sizes) error {
	to, from := r.Partitions, n.ran[sources[0].FullName(r.ID)]
	grown := slices.ContainsFunc(sources, func(s plan.Source) bool { return n.now[s.FullName(r.ID)] != n.ran[s.FullName(r.ID)] })
	if !grown && !slices.ContainsFunc(sources, func(s plan.Source) bool { return n.ran[s.FullName(r.ID)] != to }) {
		return nil
	}
	for _, s := range sources {
		why := r.keeps(s, n)
		if why != "" { // adding partitions can't be undone, so don't advise it if the stores couldn't follow
			obstacle, err := r.obstacleToSplit(ctx, sub, sources, n)
			if err != nil {
				return err
			}
			why = cmp.Or(obstacle, why)
		}
		switch {
		case why != "" && !grown:
			r.warn("the tasks that read topic %s are not rescaled, because %s", sources[0].FullName(r.ID), why)
			return nil
		case why != "":
			return errors.New(why)
		}
	}
	refusals := []error{immovableIn(sub)}
	for _, s := range sources {
		refusals = append(refusals, r.checkSource(s, from, n))
		r.work.Sources = append(r.work.Sources, &source{Topic: s.FullName(r.ID), From: from})
	}
	for _, spec := range sub.Stores {
		topic := plan.ChangelogTopic(r.ID, spec)
		if !sub.RoutingOf(spec).Refuses() && n.now[topic] != from {
			refusals = append(refusals, r.mismatchedTopic(topic, from))
		}
		r.work.Stores = append(r.work.Stores, &store{Topic: topic, From: from})
	}
	return errors.Join(refusals...)
}

// obstacleToSplit explains why some co-partitioned sources couldn't be split even if their topics had enough partitions, or
// returns "".
func (r *rescale) obstacleToSplit(ctx context.Context, sub *plan.SubTopology, sources []plan.Source, n sizes) (string, error) {
	if immovable := immovableIn(sub); immovable != nil {
		return immovable.Error(), nil
	}
	var split []*source
	for _, s := range sources {
		topic := s.FullName(r.ID)
		if misplaced, err := r.usesOtherPartitioner(ctx, s, n.now[topic]); err != nil || misplaced {
			return otherPartitioner(topic).Error(), err
		}
		if from := n.ran[topic]; from < r.Partitions && r.Partitions%from != 0 {
			return r.unevenSplit(from, "tasks that read topic "+topic).Error(), nil
		}
		split = append(split, &source{Topic: topic})
	}
	err := r.checkDeadLetters(ctx, split)
	if refused, ok := errors.AsType[refusal](err); ok {
		return refused.Error(), nil
	}
	return "", err
}

// immovableIn returns an error if a sub-topology has stores that cannot be redistributed.
func immovableIn(sub *plan.SubTopology) error {
	var refusals []error
	for _, spec := range sub.Stores {
		if routing := sub.RoutingOf(spec); routing.Refuses() {
			refusals = append(refusals, fmt.Errorf("store %q cannot be redistributed, because %s", spec.Name, routing.Refusal))
		}
	}
	return errors.Join(refusals...)
}

// keeps explains why a source must keep its current partition count, or returns "".
func (r *rescale) keeps(s plan.Source, n sizes) string {
	switch name, to := s.FullName(r.ID), r.Partitions; {
	case n.now[name] > to:
		return fmt.Sprintf("topic %s already has %d partitions, and their number cannot shrink: rescale to at least as many", name, n.now[name])
	case s.Internal && s.Partitions != 0 && s.Partitions != to:
		return fmt.Sprintf("operator %q has the option Partitions(%d): change or remove it", s.Operator, s.Partitions)
	case n.now[name] < to && s.ReadsEvents():
		return fmt.Sprintf("topic %s has the events of an entity with %d partitions: rescale to %[2]d, which its readers can't exceed", name, n.now[name])
	case !s.Internal && n.now[name] < to && !r.AddToInputs && r.Plan.FeedOf(name) == nil:
		return fmt.Sprintf("input topic %s has only %d partitions: run `leat topic add-partitions %[1]s --total %[3]d`, and rescale again", name, n.now[name], to)
	}
	return ""
}

// checkSource returns an error if a source can't be split along with its co-partitioned sources. from is their
// previous partition count.
func (r *rescale) checkSource(s plan.Source, from int32, n sizes) error {
	switch name, to := s.FullName(r.ID), r.Partitions; {
	case n.ran[name] != from, s.Internal && n.now[name] != from:
		return r.mismatchedTopic(name, from)
	case to%from != 0 && !s.Internal && n.now[name] == to:
		return fmt.Errorf("the %d tasks that read topic %s can only be split evenly, but it already has %d partitions: "+
			"put a Repartition after its source, start the app, and then rescale to a multiple of "+
			"%[1]d, such as %[4]d", from, name, to, r.nextEvenSplit(from))
	case to%from != 0:
		return r.unevenSplit(from, "tasks that read topic "+name)
	case !s.Internal && s.Partitioner != record.KafkaHash:
		return otherPartitioner(name)
	}
	return nil
}

func otherPartitioner(topic string) error {
	return fmt.Errorf("topic %s doesn't use Kafka's partitioner, so Leat can't tell which task will receive each key: put a Repartition after its source", topic)
}

// mismatchedTopic refuses to split tasks whose source or changelog doesn't have one partition for each of them.
func (r *rescale) mismatchedTopic(topic string, tasks int32) error {
	return fmt.Errorf("topic %s does not have the %d partitions of the tasks that use it, so they cannot be split: %s", topic, tasks, r.resetAdvice())
}

// unevenSplit refuses a partition count that isn't a multiple of from. what names the tasks or partitions to be split.
func (r *rescale) unevenSplit(from int32, what string) error {
	return fmt.Errorf("the %d %s can only be split evenly: rescale to a multiple of %[1]d, such as %[3]d",
		from, what, r.nextEvenSplit(from))
}

// nextEvenSplit returns the first count from the requested one on that is a multiple of from, and that also suits the app's
// other stores. With 8 and 3 partitions, a request for 16 leads to 24, and not to 18.
func (r *rescale) nextEvenSplit(from int32) int32 {
	count := plan.RoundUpPartitions(from, r.Partitions)
	isUneven := func(s manifest.Store) bool {
		wouldGrow := s.Partitions > 0 && s.Partitions <= count
		return wouldGrow && count%s.Partitions != 0
	}
	for slices.ContainsFunc(r.manifest.Stores, isUneven) {
		count += from
	}
	return count
}

// surveySingly considers each of a sub-topology's sources separately. It is for sources that needn't be
// co-partitioned.
func (r *rescale) surveySingly(ctx context.Context, sub *plan.SubTopology, sources []plan.Source, n sizes) error {
	var refusals []error
	for _, s := range sources {
		name := s.FullName(r.ID)
		if s.Internal {
			n.ran[name] = n.now[name] // these tasks pick up added partitions without a rescale
			refusals = append(refusals, r.surveyTogether(ctx, sub, []plan.Source{s}, n))
		} else {
			refusals = append(refusals, r.surveyInput(ctx, s, n))
		}
	}
	return errors.Join(refusals...)
}

// surveyInput handles an input that is read by stateless tasks. Those tasks could simply start reading the new
// partitions. But splitting them keeps each key's unread records in order, so surveyInput does that where possible.
func (r *rescale) surveyInput(ctx context.Context, s plan.Source, n sizes) error {
	to := r.Partitions
	if why := r.keeps(s, n); why != "" {
		r.warn("the tasks that read topic %s are not rescaled, because %s", s.Name, why)
		return nil
	}
	if s.ReadsEvents() { // these tasks divide their unread events when they start, see checkpoint.Lineage
		return nil
	}
	committed, err := plantopic.ReadOffsets(ctx, r.Client, r.ID)
	if err != nil {
		return err
	}
	input := &source{Topic: s.Name, From: n.ran[s.Name]}
	for p := range committed {
		if p.Topic == s.Name {
			input.From = max(input.From, p.Partition+1)
		}
	}
	switch {
	case input.From >= to:
		return nil
	case to%input.From != 0:
		err = refusal{what: fmt.Sprintf("%d is not a multiple of %d", to, input.From)}
	case s.Partitioner != record.KafkaHash:
		err = refusal{what: "it doesn't use Kafka's partitioner"}
	default:
		err = r.checkUnread(ctx, input, committed)
	}
	switch refused, ok := errors.AsType[refusal](err); {
	case ok && n.now[s.Name] < to:
		r.warn("topic %s gets no further partitions, because %s", s.Name, refused.what)
	case ok:
		r.warn("later records of topic %s can overtake the unread ones of their keys, because %s", s.Name, refused.what)
	case err == nil:
		r.work.Sources = append(r.work.Sources, input)
	default:
		return err
	}
	return nil
}

// worksByKey reports whether a sub-topology's results depend on which task receives each key.
func worksByKey(sub *plan.SubTopology) bool { return len(sub.Stores) > 0 || len(sub.Copartitioned) > 0 }
