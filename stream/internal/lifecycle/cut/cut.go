package cut

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Rebuild describes a rebuild and the program that it follows. It is immutable.
type Rebuild struct {
	serving, own *manifest.Manifest
	plan         *plan.Physical
	inputs       []string
	pending      *deploy.Rebuild
	// idleMS has each input's idle time.
	idleMS map[string]int64
	// timed lists the stores that depend on event time. feeds describes what is upstream of each such store and each
	// repartition topic, by name.
	timed []*manifest.Store
	feeds map[string]feed
}

// feed lists the topics and the timed stores that are upstream of a store or a topic.
type feed struct{ topics, stores []string }

// Plan returns the plan that one of an app's rebuilds runs. Its repartition topics get the same partition counts as the
// app's, so that each row ends up in the right changelog partition.
func Plan(program *plan.Physical, app string, r *deploy.Rebuild, partitions map[string]int32) *plan.Physical {
	p := program.ForRebuild(r.Scope())
	for _, sub := range p.SubTopologies {
		for i := range sub.Sources {
			source := &sub.Sources[i]
			if source.Internal {
				source.Partitions = partitions[source.FullName(app)]
			}
		}
	}
	return p
}

// New describes a rebuild that runs a plan from [Plan]. idle is the app's idle time.
func New(serving *manifest.Manifest, pending *deploy.Rebuild, p *plan.Physical, idle time.Duration) *Rebuild {
	app := plan.RebuildApp(serving.App, pending.ID)
	r := &Rebuild{serving: serving, pending: pending, own: manifest.New(p, app, nil), plan: p, idleMS: map[string]int64{}, feeds: map[string]feed{}}
	for _, source := range p.Sources() {
		if !source.Internal {
			r.inputs = append(r.inputs, source.Name)
			r.idleMS[source.Name] = cmp.Or(source.IdleTimeout.Milliseconds(), max(idle.Milliseconds(), source.DisorderMS))
		}
	}
	for _, o := range r.own.Operators {
		topics, stores := r.own.TopicsAndStoresBefore(o.Name)
		if o.Role == prop.Repartition {
			r.feeds[plan.RepartitionTopic(app, o.Topic)] = feed{topics, stores}
		} else if o.Store != "" && o.Time != prop.Timeless {
			i := slices.IndexFunc(r.own.Stores, func(s manifest.Store) bool { return s.Name == o.Store })
			r.timed = append(r.timed, &r.own.Stores[i])
			r.feeds[o.Store] = feed{topics, stores}
		}
	}
	return r
}

// FirstOffset returns the offset before which the rebuild needs no records of a partition.
func (r *Rebuild) FirstOffset(topic string, partition int32) int64 {
	start, _ := r.pending.Seeds.Start(topic, partition)
	return start.Offset
}

// MergesInputs reports whether the rebuild orders the records of several partitions by event time.
func (r *Rebuild) MergesInputs() bool { return len(r.own.MergedInputs) > 0 }

// ServingTopics returns the topics that a snapshot of the serving program must include. places lists the repartition
// topics among them.
func (r *Rebuild) ServingTopics() (topics []string, places []manifest.WaitingPlace) {
	isDropped := func(p manifest.WaitingPlace) bool { return slices.Contains(r.own.Dropped, p.Operator) } // a dropped topic needn't drain
	places = slices.DeleteFunc(r.serving.RepartitionPlaces(), isDropped)
	topics = slices.Concat(r.inputs, manifest.TopicsOf(places))
	for _, pin := range r.pending.Closing {
		topics = append(topics, pin.Serving.Sources...)
	}
	for _, pin := range r.pending.Expiring {
		topics = append(topics, pin.Serving.Sources...)
	}
	slices.Sort(topics)
	return slices.Compact(topics), places
}

// InternalTopics returns the topics that a snapshot of the rebuild must include. places lists the repartition topics among
// them, which must also be inspected for unread records.
func (r *Rebuild) InternalTopics() (topics []string, places []manifest.WaitingPlace) {
	places = r.own.RepartitionPlaces()
	return slices.Concat(r.inputs, manifest.TopicsOf(places)), places
}

// Stages groups the topics that the rebuild reads by their distance from its inputs, which form the first stage. A topic
// can be in several stages.
func (r *Rebuild) Stages() [][]string {
	var stages [][]string
	flow := r.own.Flow()
	for _, input := range r.inputs {
		for hops, topics := range flow.Stages(input, nil) {
			if hops == len(stages) {
				stages = append(stages, nil)
			}
			stages[hops] = append(stages[hops], topics...)
		}
	}
	return stages
}

// Position compares a snapshot of the rebuild with a later snapshot of the serving program.
type Position struct {
	// Cut tells the tasks what to do next.
	Cut *task.Cut
	// ServingHasRecords is set if records are in flight in the serving program.
	ServingHasRecords bool

	*Rebuild
	served, rebuilt *progress.Snapshot
	// commits holds the serving program's committed offsets.
	commits deploy.Commits
}

// At returns the rebuild's position. isFinal is set if the serving program is held, for a handover or its rehearsal.
// The rebuild then finishes even with records in flight, so a comparison must have accepted those records first.
// missed has the targets that the serving program hadn't reached by then (see [Chooser.Choose]), and the ends of new inputs.
func (r *Rebuild) At(rebuilt, served *progress.Snapshot, isFinal bool, missed plan.Offsets) *Position {
	topics, places := r.ServingTopics()
	cut := &task.Cut{
		Inputs: map[string][]checkpoint.Commit{}, Bounds: map[string][]plan.Bounds{}, Ends: map[string][]int64{},
		Step: checkpoint.Step{Cut: 1}, Included: r.pending.Seeds.Included, CurrentRows: r.pending.LoadFirst,
		NewInputs: r.pending.NewInputs, Served: map[int32][]checkpoint.Commit{},
	}
	p := &Position{Cut: cut, Rebuild: r, served: served, rebuilt: rebuilt, commits: commitsIn(served, topics)}
	p.placeInUnreadInputs(isFinal, missed)
	for _, partitions := range p.commits { // number the cut with a sum that grows with every commit
		for n, commit := range partitions {
			cut.Step.Cut += commit.Offset + commit.Checkpoint.Task.Commits
			cut.Served[int32(n)] = append(cut.Served[int32(n)], commit)
		}
	}
	p.ServingHasRecords = len(served.Waiting(places)) > 0
	cut.Drained = isFinal || p.mayFinishEarly()
	for _, topic := range r.inputs {
		cut.Inputs[topic] = p.limitsIn(topic)
		if slices.Contains(r.pending.LookedUp, topic) {
			cut.Inputs[topic] = p.extend(topic, cut.Inputs[topic], missed)
		}
		for partition := 0; cut.Drained && partition < len(p.commits[topic]); partition++ {
			cut.Ends[topic] = append(cut.Ends[topic], cut.ReadUntil(topic, int32(partition)))
		}
	}
	all, repartitions := r.InternalTopics()
	for _, topic := range manifest.TopicsOf(repartitions) {
		if p.hasEnded(r.feeds[topic]) {
			cut.Ends[topic] = rebuilt.Ends(topic)
		}
	}
	var timed, finishing []string
	for _, s := range r.timed {
		finishes := p.hasEnded(r.feeds[s.Name])
		cut.Bounds[s.Name] = p.bounds(s, finishes)
		timed = append(timed, s.Name)
		if finishes {
			finishing = append(finishing, s.Name)
		}
	}
	cut.Step.Finished = checkpoint.SetOf(finishing)
	cut.Step.Rests = p.hasEnded(feed{all, timed})
	return p
}

// mayFinishEarly reports whether the rebuild may finish at a cut that can still move. If the next cut may add a record from
// 12:01, finishing now could process 12:05 too soon. That is harmless only if the serving program has done the same.
func (p *Position) mayFinishEarly() bool {
	if p.ServingHasRecords || len(p.pending.NewInputs) > 0 {
		return false
	}
	hasUnread := func(group plan.MergedInputs) bool {
		return slices.ContainsFunc(group.Topics, func(topic string) bool { return len(p.unreadIn(topic)) > 0 })
	}
	return p.serving.Merges(p.own.MergedInputs...) && !slices.ContainsFunc(p.own.MergedInputs, hasUnread)
}

// unreadIn returns the partitions of an input that the serving program hasn't read to the end.
func (p *Position) unreadIn(topic string) (partitions []int32) {
	for i, commit := range p.commits[topic] {
		if commit.FirstUnread() < p.served.Topics[topic][i].End {
			partitions = append(partitions, int32(i))
		}
	}
	return partitions
}

// limitsIn returns the commits that the rebuild must reach in an input. They are the serving program's, unless the
// rebuild loads all rows that the topic had when the rebuild began.
func (p *Position) limitsIn(topic string) []checkpoint.Commit {
	if !slices.Contains(p.pending.LoadToEnd, topic) {
		return p.commits[topic]
	}
	limits := slices.Clone(p.commits[topic])
	own := p.rebuilt.Topics[topic]
	for i, end := range readableEnds(p.served.Topics[topic]) {
		if hasBegun := i < len(own) && own[i].Checkpoint.Task.Commits > 0; hasBegun {
			end = max(own[i].Checkpoint.Input.LoadedUntil(), own[i].Committed)
		}
		limits[i].Offset = max(limits[i].Offset, end)
	}
	return limits
}

// extend raises a looked-up input's limits to the missed targets. If the deploy is then abandoned, the limits stay where the
// rebuild has got to.
func (p *Position) extend(topic string, limits []checkpoint.Commit, missed plan.Offsets) []checkpoint.Commit {
	limits = slices.Clone(limits)
	for i, own := range p.rebuilt.Topics[topic] {
		if i < len(limits) && isPlainOffset(limits[i]) {
			limits[i].Offset = max(limits[i].Offset, missed.At(topic, int32(i)), own.Committed, own.Checkpoint.Input.ReadUntil())
		}
	}
	return limits
}

// isPlainOffset reports whether a commit's offset alone says which records have been processed.
func isPlainOffset(c checkpoint.Commit) bool { return c.Checkpoint.Input.Sorter == nil }

func readableEnds(partitions []progress.Partition) []int64 {
	ends := make([]int64, len(partitions))
	for i, at := range partitions {
		ends[i] = at.Stable
		if at.Stable == progress.Unknown {
			ends[i] = at.End
		}
	}
	return ends
}

// FirstCheckpoint returns the checkpoint with which the rebuild starts at an offset of an input partition, at the current cut.
// The rebuild orders the records as the serving program did, unless it has to use a table's current rows.
func (p *Position) FirstCheckpoint(topic string, partition int32, offset int64) checkpoint.Checkpoint {
	served := p.Cut.Commit(topic, partition)
	first := served.Checkpoint.ForReplay()
	first.Input.Shift = served.Checkpoint.Input.Shift
	start, isResumed := p.pending.Seeds.Start(topic, partition)
	if isResumed {
		first = start.Checkpoint(plan.FirstRank(p.plan.Input(topic).Rank))
	}
	if !isResumed || offset > start.Offset {
		first.Timeline.Gap = p.commits.GapBefore(topic, partition, offset)
	}
	if slices.Contains(p.pending.LoadFirst, topic) && served.Offset > first.Input.LoadedUntil() {
		first.Input.Clock = &checkpoint.Clock{Time: watermark.NoRecords, LoadedUntil: served.Offset}
	}
	if slices.Contains(p.pending.LoadFirst, topic) && p.plan.Input(topic).FromChangelog { // its later rows have no place in time either
		first.Input.Clock = &checkpoint.Clock{Time: watermark.NoRecords, LoadedUntil: math.MaxInt64}
	}
	return first
}

// EachAwaited visits the partitions in which the serving program has unprocessed records that can hold up the rebuild. Only
// a rebuild that merges or sorts its input waits for such records.
func (p *Position) EachAwaited(visit func(topic string, partition int32, served progress.Partition)) {
	if !p.MergesInputs() && !p.isSorting() {
		return
	}
	for _, topic := range p.inputs {
		for _, partition := range p.unreadIn(topic) {
			visit(topic, partition, p.served.Topics[topic][partition])
		}
	}
	_, repartitions := p.ServingTopics()
	for _, topic := range manifest.TopicsOf(repartitions) {
		for i, served := range p.served.Topics[topic] {
			if served.HasRecords() {
				visit(topic, int32(i), served)
			}
		}
	}
}

// isSorting reports whether records are waiting in one of the rebuild's sorters.
func (p *Position) isSorting() bool {
	for _, partitions := range p.rebuilt.Topics {
		if slices.ContainsFunc(partitions, func(at progress.Partition) bool { return at.Checkpoint.Input.Sorter != nil }) {
			return true
		}
	}
	return false
}

func commitsIn(s *progress.Snapshot, topics []string) deploy.Commits {
	commits := deploy.Commits{}
	for _, topic := range topics {
		for i, p := range s.Topics[topic] {
			commits.Add(topic, int32(i), p.Committed, p.Checkpoint)
		}
	}
	return commits
}

// hasEnded reports whether the upstream topics and stores in f have delivered all records up to the serving program's
// position.
func (p *Position) hasEnded(f feed) bool {
	for _, topic := range f.topics {
		hasUnread := !slices.Contains(p.inputs, topic) && p.rebuilt.HasRecords(topic)
		if hasUnread || !p.hasConfirmed(topic, checkpoint.Step{}) {
			return false
		}
	}
	for _, s := range p.timed {
		if slices.Contains(f.stores, s.Name) && !p.isFinished(s) {
			return false
		}
	}
	return p.Cut.Drained
}

func (p *Position) isFinished(s *manifest.Store) bool {
	finished := checkpoint.Step{Finished: checkpoint.SetOf([]string{s.Name})}
	return !slices.ContainsFunc(p.feeds[s.Name].topics, func(topic string) bool {
		return slices.Contains(s.Sources, topic) && !p.hasConfirmed(topic, finished)
	})
}

// hasConfirmed reports whether all readers of a topic have completed a step towards the cut, and have no work left.
func (p *Position) hasConfirmed(topic string, step checkpoint.Step) bool {
	step.Cut = p.Cut.Step.Cut
	partitions := p.rebuilt.Topics[topic]
	isBehind := func(at progress.Partition) bool { return at.Calling != 0 || !at.Checkpoint.Input.Step.Includes(step) }
	return len(partitions) >= max(1, len(p.Cut.Inputs[topic])) && !slices.ContainsFunc(partitions, isBehind)
}

// Complete reports whether the rebuilt changelogs hold exactly the results of the cut, and will stay as they are.
func (p *Position) Complete() bool {
	topics, _ := p.InternalTopics()
	return p.Cut.Step.Rests && !slices.ContainsFunc(topics, func(topic string) bool { return !p.hasConfirmed(topic, p.Cut.Step) })
}

// Outcome returns what the app has to record when it adopts a complete rebuild.
func (p *Position) Outcome() deploy.Outcome {
	outcome := deploy.Outcome{CoversAll: !p.pending.LacksInput, LatestTurns: p.latestTurns(), Preloaded: p.preloaded()}
	topics, _ := p.InternalTopics()
	for _, topic := range topics {
		for _, at := range p.rebuilt.Topics[topic] {
			outcome.CoversAll = outcome.CoversAll && len(at.Checkpoint.Input.Failures) == 0
			outcome.HasGaps = outcome.HasGaps || at.Checkpoint.Timeline.Gap.Kind != checkpoint.NoGap
		}
	}
	return outcome
}

func (p *Position) latestTurns() plan.Turns {
	turns := plan.Turns{}
	for _, sub := range p.plan.SubTopologies {
		if slices.ContainsFunc(sub.Sources, func(s plan.Source) bool { return s.FromChangelog }) {
			continue // the turns of a changelog's records mean nothing to the app
		}
		topics := sub.SourceTopics(p.own.App)
		commits := commitsIn(p.rebuilt, topics)
		for i, source := range sub.Sources {
			if !source.Ordered {
				continue
			}
			name := source.FullName(p.serving.App)
			for partition := range commits[topics[i]] {
				turns[name] = append(turns[name], commits.OfTask(topics, partition).Task.LatestTurn)
			}
		}
	}
	return turns
}

// bounds returns, for each partition, how far a rebuilt store may close its windows. finishes is set once the store
// has received all of its records, so that its event time can advance to the cut.
func (p *Position) bounds(s *manifest.Store, finishes bool) []plan.Bounds {
	pin := p.pending.Closing[s.Operator]
	was := pin.Serving
	common := plan.Bounds{Pinned: was != nil, Finish: finishes}
	if finishes {
		common.Watermark = p.watermark(p.feeds[s.Name])
	}
	if served := p.servedExpiry(s); served != nil {
		var bounds []plan.Bounds
		for _, e := range served {
			bounds = append(bounds, e.pin(common))
		}
		return bounds
	}
	tasks := p.tasksOf(s)
	if was == nil {
		return slices.Repeat([]plan.Bounds{common}, tasks)
	}
	bounds := slices.Repeat([]plan.Bounds{common}, max(tasks, int(was.Partitions))) // the topics may not exist yet
	for i := range bounds {
		closed := p.commits.OfTask(was.Sources, i).Task.Closed
		bounds[i].Closed = closed.Of(was.Name)
		if forIdle := closed.Of(was.Name + plan.IdleSuffix); forIdle != plan.NoTime {
			bounds[i].IdleLag = bounds[i].Closed - forIdle
		}
	}
	return bounds
}

func (p *Position) tasksOf(s *manifest.Store) (tasks int) {
	for _, topic := range s.Sources {
		tasks = max(tasks, len(p.rebuilt.Topics[topic]))
	}
	return tasks
}

// watermark returns a feed's watermark at the cut: the minimum time over the active input partitions, or the maximum
// if all are idle. Windows that must stay open upstream hold it back, and so do rows that must not expire yet.
func (p *Position) watermark(f feed) int64 {
	least := int64(math.MaxInt64)
	greatest := int64(plan.NoTime)
	for _, topic := range f.topics {
		if !slices.Contains(p.inputs, topic) {
			continue
		}
		for i, served := range p.served.Topics[topic] {
			time := partitionWatermark(p.rebuilt.Topics[topic][i].Checkpoint.Input)
			greatest = max(greatest, time)
			quietMS := p.served.Began - (served.Checkpoint.Provenance.At+1)*1000
			if isIdle := !served.HasRecords() && (time == plan.NoTime || quietMS >= p.idleMS[topic]); !isIdle {
				least = min(least, time)
			}
		}
	}
	for _, s := range p.timed {
		if !slices.Contains(f.stores, s.Name) {
			continue
		}
		for _, served := range p.servedExpiry(s) {
			least = min(least, served.next-1)
		}
		if s.Holds == prop.HoldsWindows && p.pending.Closing[s.Operator].Serving != nil {
			for _, b := range p.bounds(s, false) {
				least = min(least, b.Closed+s.Windows.GraceMS)
			}
		}
	}
	return min(least, greatest)
}

func partitionWatermark(in checkpoint.Input) int64 {
	switch {
	case in.Unsorted != nil:
		return in.Unsorted.Promise
	case in.Clock != nil:
		return in.Clock.Time.Time
	}
	return plan.NoTime
}

// CheckSeamless returns an error if adopting a complete rebuild would skip final results. That can happen in two rare
// cases:
//
//   - The serving program was killed while emitting a sliced window, or while removing expired rows.
//   - An outer join's time has advanced further in the rebuild than in the serving program. The cause is a record
//     that only the new program passes to the join, or a keyless record that went to a different partition.
//     Such a record can also make a table's rows expire early. Corrections often make up for that, see [deploy.Pin].
func (p *Position) CheckSeamless() error {
	for _, s := range p.timed {
		if err := p.checkExpiry(s); err != nil {
			return err
		}
		pin := p.pending.Closing[s.Operator]
		if !pin.MustMatch {
			continue
		}
		was := pin.Serving
		own := commitsIn(p.rebuilt, s.Sources)
		for i, b := range p.Cut.Bounds[s.Name] {
			served := p.commits.OfTask(was.Sources, i)
			wasInterrupted := was.Windows.Sliced && served.Work.CallingSince != 0
			// Processing a record fires a join's earlier timers, so all results before the latest record have been emitted too.
			isAhead := own.OfTask(s.Sources, i).Task.Closed.Of(s.Name) > max(b.Closed, served.Task.LatestTurn.Time-was.Windows.GraceMS)
			if served.Work.Holding.Contains(was.Name) && (wasInterrupted || isAhead) {
				return stoppedEarly(was.Name)
			}
		}
	}
	return nil
}

func stoppedEarly(store string) error {
	return fmt.Errorf("the previous program has stopped before store %q had emitted all results that were due: "+
		"start that program again, and deploy this one while it runs; or pause the producers, and first run that program with --until-end", store)
}

// EndAtCut returns a copy of the rebuild's snapshot in which each input appears to end where the drained serving
// program stopped. Otherwise ordered tasks would wait for later records, which the rebuild will never read. A
// partition that has later records never counts as idle, because they may belong to open windows.
func (p *Position) EndAtCut(s *progress.Snapshot) *progress.Snapshot {
	return s.Edit(p.inputs, func(topic string, i int, at *progress.Partition) {
		end := max(p.Cut.ReadUntil(topic, int32(i)), at.Committed)
		isAtCut := at.Committed >= end || at.Checkpoint.Input.Step.Cut >= p.Cut.Step.Cut
		if isAtCut && at.Committed < at.End {
			at.Unread = progress.Postponed
		}
		at.End = min(at.End, end)
		at.Checkpoint.Input.Sorter = nil // hide the sorter, or the partition could count as fully read and idle
	})
}
