package deploy

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// This file defines the start of an operator that is added to an app which has already processed records.
//
// Suppose that the app has a table of customers, and the deploy adds a count by city. If the count got only further updates, a customer
// who never changes again would be missing for ever. So each task first passes the rows of its table on once more, only to the new
// operators. That is a backfill.
//
// A stream has no rows, so an operator behind it begins with the records that the app has not processed. If it counts by the hour and
// begins at 12:40, it has only a third of the first hour. So it leaves out the windows that had begun by then.
//
// Both need one moment for all tasks. Programs with different stores or outputs therefore never run together, see
// [Manifest.Structure]. The first process of the new one records that moment as a [Start] in the manifest, once the group has admitted it and the
// former program can commit no more. Each such deploy has a number, its generation. With its offsets, a task commits up to which
// generation it has done its backfills, see [checkpoint.Deployed]. So a crash neither skips nor repeats a row.

// Start is the point at which a store or an output has begun, if a deploy has added it. After a reset, a windowed store
// has one if its input has lost records; see truncated.go.
type Start struct {
	// Place is `store NAME` or `topic NAME`.
	Place      string `json:"place"`
	Generation int64  `json:"generation"`
	// Time is the latest event time at which it may have missed a record, or NoTime. If a join or sessions upstream
	// began in the same deploy, that includes the results which they leave out.
	Time int64 `json:"time"`
	// Offsets has the committed offsets of the inputs that feed it, by topic and partition. They are only for people and tests, and
	// the next such deploy removes them.
	Offsets map[string][]int64 `json:"offsets,omitempty"`
}

func (s Start) name() string { return s.Place }

// Commits has the committed offsets of an app, by topic and partition. A partition without one has the zero value.
type Commits map[string][]checkpoint.Commit

// Add adds the offset of a partition.
func (c Commits) Add(topic string, partition int32, offset int64, saved checkpoint.Checkpoint) {
	for int(partition) >= len(c[topic]) {
		c[topic] = append(c[topic], checkpoint.Commit{})
	}
	c[topic][partition] = checkpoint.Commit{Offset: offset, Checkpoint: saved}
}

// HasRead reports whether a task has committed in a topic since the last reset.
func (c Commits) HasRead(topic string) bool {
	return slices.ContainsFunc(c[topic], func(one checkpoint.Commit) bool { return one.Checkpoint.Task.Commits > 0 })
}

// OfTask returns the latest checkpoint of the task that reads one partition of some topics.
func (c Commits) OfTask(topics []string, partition int) checkpoint.Checkpoint {
	latest := checkpoint.Initial()
	for _, topic := range topics {
		if partition < len(c[topic]) && c[topic][partition].Checkpoint.Task.Commits > latest.Task.Commits {
			latest = c[topic][partition].Checkpoint
		}
	}
	return latest
}

// FollowReset reports whether a reset has committed some of the offsets, and no task has replaced them yet.
func (c Commits) FollowReset() bool {
	for _, partitions := range c {
		if slices.ContainsFunc(partitions, func(one checkpoint.Commit) bool {
			return one.Checkpoint.Task.Commits == 0 && one.Checkpoint.TopicID != [16]byte{}
		}) {
			return true
		}
	}
	return false
}

// renewed returns the sink topics that a reset or a restore has noted in the checkpoints.
func (c Commits) renewed() (topics checkpoint.NameSet) {
	for _, partitions := range c {
		for _, commit := range partitions {
			topics = topics.Union(commit.Checkpoint.Reset.Renewed)
		}
	}
	return topics
}

// reached returns the greatest event time that the readers of some topics have reached, or NoTime.
func (c Commits) reached(topics []string) int64 {
	time := int64(plan.NoTime)
	for _, topic := range topics {
		for _, commit := range c[topic] {
			if n := &commit.Checkpoint; n.Task.Commits > 0 && n.Task.StreamTime != plan.NoTime { // timers and windows can be ahead of the records
				time = max(time, n.Task.StreamTime, n.Task.LatestTurn.Time, n.Input.Reached, n.Input.Applied().Time)
			}
		}
	}
	return time
}

// sum returns a checksum of the offsets of some topics.
func (c Commits) sum(topics []string) uint32 {
	h := crc32.NewIEEE()
	for _, topic := range topics {
		for partition, commit := range c[topic] {
			if commit.Offset > 0 {
				fmt.Fprintln(h, topic, partition, commit.Offset)
			}
		}
	}
	return h.Sum32()
}

// hold reports whether something waited in a store at one of the commits.
func (c Commits) hold(store string) bool {
	for _, partitions := range c {
		if slices.ContainsFunc(partitions, func(one checkpoint.Commit) bool { return one.Checkpoint.Work.Holding.Contains(store) }) {
			return true
		}
	}
	return false
}

// Retirement records how far the app was when a deploy removed a store.
type Retirement struct {
	// Topics are those in front of the store, and Sum is a checksum of their committed offsets.
	Topics []string `json:"topics"`
	Sum    uint32   `json:"sum"`
	// Held is set if records were waiting in the store.
	Held bool `json:"held,omitempty"`
}

// isOutdated reports whether the app has processed records since the retirement.
func (r *Retirement) isOutdated(commits Commits) bool { return commits.sum(r.Topics) != r.Sum }

// Translate replaces each [Retirement] by an equivalent one for other offsets of the same records.
func (m *Manifest) Translate(before, after Commits) {
	translate := func(r Retirement) *Retirement { // the sums differ by as much as before
		r.Sum ^= before.sum(r.Topics) ^ after.sum(r.Topics)
		return &r
	}
	if m.Cutover != nil {
		m.Cutover = new(*m.Cutover)
		m.Cutover.Retirement = *translate(m.Cutover.Retirement)
	}
	m.RetiredStores = slices.Clone(m.RetiredStores)
	m.RetiredOutputs = slices.Clone(m.RetiredOutputs)
	for i, s := range m.RetiredStores {
		if s.Retired != nil {
			m.RetiredStores[i].Retired = translate(*s.Retired)
		}
	}
	for i, o := range m.RetiredOutputs {
		m.RetiredOutputs[i].Retirement = *translate(o.Retirement)
	}
}

// place returns the [Start.Place] of an operator, or "" if it has neither a store nor an output.
func (m *Manifest) place(o *ManifestOperator) string {
	switch {
	case o.Store != "":
		return "store " + o.Store
	case o.Role == prop.Sink:
		return "topic " + m.topicOf(*o)
	}
	return ""
}

// topicsBefore returns the inputs and the repartition topics whose records reach an operator.
func (m *Manifest) topicsBefore(o *ManifestOperator) (topics []string) {
	for _, from := range m.walk(slices.Concat(m.writersOf(o)...), (*ManifestOperator).senders) {
		if topic := m.topicOf(*from); topic != "" {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// isAdded reports whether an operator's store starts empty, or whether its output is new or gets another table. What a
// rebuild computes doesn't count, because it is as complete as if it had always existed.
func (m *Manifest) isAdded(o *ManifestOperator, old *Manifest) bool {
	if o.Store != "" {
		return (old.anyStore(o.Store) == nil || m.isReplaced(o.Store)) && !m.isRebuilt(o.Store)
	}
	switch place := m.place(o); {
	case place == "", m.previousTable(place, old) != nil:
		return false
	case !old.hasPlace(place):
		return !o.WithHistory
	default:
		return lacks(old.tablesBefore(place), m.tablesIn(place))
	}
}

func (m *Manifest) hasPlace(place string) bool {
	return slices.ContainsFunc(m.Operators, func(o ManifestOperator) bool { return m.place(&o) == place })
}

// addedBefore returns the operators in front of one whose stores are new.
func (m *Manifest) addedBefore(o *ManifestOperator, old *Manifest) []*ManifestOperator {
	return slices.DeleteFunc(m.walk(o.senders(), (*ManifestOperator).senders), func(before *ManifestOperator) bool {
		return before.Store == "" || !m.isAdded(before, old)
	})
}

// Succeed makes the manifest of a program the next one of its app. old is the last one, without the stores whose changelogs are gone.
// It is empty for an app that had no state. If the structure differs, commits must be the last ones of the former program.
func (m *Manifest) Succeed(old *Manifest, commits Commits) {
	m.retire(old, commits)
	m.retireOutputs(old, commits)
	for i := range m.Operators {
		if s := find(m.Stores, m.Operators[i].Store); s != nil {
			s.FormerInputs = m.formerInputs(&m.Operators[i], old)
		}
	}
	m.Renewed = old.Renewed.Union(commits.renewed())
	m.Ranks = keepRanks(m.Ranks, old.Ranks)
	m.RebuiltTurns = old.RebuiltTurns
	m.continueHeadStart(old, commits)
	m.Generation = old.Generation
	m.Backfilled = old.backfilled(commits)
	for _, partitions := range commits { // they can outlast the manifest, in a reset or a restore
		for _, c := range partitions {
			m.Generation = max(m.Generation, c.Checkpoint.Work.Deployed.Backfilled)
		}
	}
	var added []Start
	for i := range m.Operators {
		o := &m.Operators[i]
		switch place, was := m.place(o), find(old.Starts, m.place(o)); {
		case find(added, place) != nil, find(m.Starts, place) != nil:
		case m.isRebuilt(o.Store):
			if missing := find(m.Stores, o.Store).replacement.missingUntil; missing != plan.NoTime {
				m.Starts = append(m.Starts, Start{Place: place, Time: missing})
			}
		case m.isAdded(o, old):
			added = append(added, m.startOf(o, old, commits))
		case was != nil:
			m.Starts = append(m.Starts, *was)
		}
	}
	for _, s := range m.RetiredStores {
		if was := find(old.Starts, "store "+s.Name); was != nil {
			m.Starts = append(m.Starts, *was)
		}
	}
	cutsOver := m.cutOver(old, commits)
	if len(old.Stores) == 0 && !cutsOver && !slices.ContainsFunc(added, func(s Start) bool { return s.Time != plan.NoTime }) {
		added = nil // the app begins as a whole
	}
	for i := 0; i < len(m.Starts) && len(added) > 0; i++ {
		m.Starts[i].Offsets = nil
	}
	m.Starts = append(m.Starts, added...)
	slices.SortFunc(m.Starts, func(a, b Start) int { return strings.Compare(a.Place, b.Place) })
	if cutsOver || len(added) > 0 {
		m.Generation++
	}
}

func (m *Manifest) startOf(o *ManifestOperator, old *Manifest, commits Commits) Start {
	before := m.topicsBefore(o)
	s := Start{Place: m.place(o), Generation: m.Generation + 1, Time: commits.reached(before), Offsets: map[string][]int64{}}
	if !slices.ContainsFunc(m.inputsFeeding(o), commits.HasRead) {
		s.Time = plan.NoTime // it misses nothing, however far a repartition topic on its way has got with earlier inputs
	}
	s.Time = m.missedUntil(o, old, s.Time)
	for _, topic := range before {
		for i := 0; i < len(commits[topic]) && find(m.Repartitions, topic) == nil; i++ {
			s.Offsets[topic] = append(s.Offsets[topic], commits[topic][i].Offset)
		}
	}
	return s
}

// missedUntil returns the [Start.Time] of an added operator whose inputs had already been processed up to a time.
func (m *Manifest) missedUntil(o *ManifestOperator, old *Manifest, time int64) int64 {
	for _, first := range m.addedBefore(o, old) { // a new join lacks the pairs whose first record it has missed
		if first.Windows != nil && time != plan.NoTime {
			time = first.Windows.PartialUntil(time)
		}
	}
	return time
}

// retire adds the stores and repartition topics of an earlier manifest that m does not use, as retired.
func (m *Manifest) retire(old *Manifest, commits Commits) {
	for _, s := range slices.Concat(old.Stores, old.RetiredStores) {
		if find(m.Stores, s.Name) != nil || find(m.RetiredStores, s.Name) != nil {
			continue
		}
		if o := find(old.Operators, s.Operator); o != nil && find(old.Stores, s.Name) != nil {
			before := old.topicsBefore(o)
			s.Retired = &Retirement{before, commits.sum(before), commits.hold(s.Name)}
			if m.isAhead(s.Name, old, commits) {
				s.Retired.Sum++ // the store doesn't match these offsets, so it must never count as up to date
			}
		}
		m.RetiredStores = append(m.RetiredStores, s)
	}
	for _, t := range slices.Concat(old.Repartitions, old.RetiredRepartitions) {
		if find(m.Repartitions, t.Topic) == nil && find(m.RetiredRepartitions, t.Topic) == nil {
			m.RetiredRepartitions = append(m.RetiredRepartitions, t)
		}
	}
	m.sortOwn()
}

// backfilled returns the generation up to which all tasks have done their backfills.
func (m *Manifest) backfilled(commits Commits) int64 {
	least := m.Generation
	for i := range m.Stores {
		least = min(least, m.backfilledIn(&m.Stores[i], commits))
	}
	return max(least, m.Backfilled)
}

// backfilledIn returns the generation up to which all of a store's tasks have done their backfills. A task that has never
// committed has done none, although it may have the rows of a rebuilt store.
func (m *Manifest) backfilledIn(s *ManifestStore, commits Commits) int64 {
	least := m.Generation
	sources := slices.DeleteFunc(slices.Clone(s.Sources), func(topic string) bool {
		return slices.ContainsFunc(s.Sources, func(source string) bool { return topic == plan.RedriveTopic(m.App, source) })
	})
	for partition := range int(s.Partitions) {
		if commits.OfTask(sources, partition).Task.Commits == 0 {
			return 0
		}
	}
	for _, topic := range sources {
		for _, c := range commits[topic] {
			if c.Checkpoint.Task.Commits > 0 {
				least = min(least, c.Checkpoint.Work.Deployed.Backfilled)
			}
		}
	}
	return least
}

// Deployment returns the deployment for a manifest after [Manifest.Succeed].
func (m *Manifest) Deployment() *plan.Deployment {
	d := &plan.Deployment{Generation: m.Generation, Began: map[string]int64{}, Ranks: m.Ranks, Rebuilt: m.RebuiltTurns}
	d.HeadStart = m.headStartForTasks()
	for _, c := range m.Corrections { // first, because they read past the caches that a backfill can fill
		if b, needed := c.backfill(m); needed {
			d.Backfills = append(d.Backfills, b)
		}
	}
	generations := map[int64]bool{}
	for _, s := range m.Starts {
		if s.Generation > m.Backfilled {
			generations[s.Generation] = true
		}
	}
	for _, generation := range slices.Sorted(maps.Keys(generations)) {
		d.Backfills = append(d.Backfills, m.backfills(generation, func(o *ManifestOperator) int64 {
			return cmp.Or(find(m.Starts, m.place(o)), &Start{}).Generation
		})...)
	}
	slices.SortStableFunc(d.Backfills, func(a, b plan.Backfill) int { return cmp.Compare(a.Generation, b.Generation) })
	for _, s := range m.Stores {
		if start := find(m.Starts, "store "+s.Name); start != nil && m.hasWindows(&s) && start.Time != plan.NoTime {
			d.Began[s.Name] = start.Time
		}
	}
	return d
}

// hasWindows reports whether a store's operator needs all records in a window to compute a result. A stream join doesn't:
// each pair depends only on its two records.
func (m *Manifest) hasWindows(s *ManifestStore) bool {
	o := find(m.Operators, s.Operator)
	windowed := o != nil && s.Windows != nil && o.Past == prop.InWindows
	return windowed && (o.Emits == prop.Rows || s.Windows.OnClose)
}

// backfills returns those of one generation. added returns the generation of an operator with a store or an output.
func (m *Manifest) backfills(generation int64, added func(*ManifestOperator) int64) (list []plan.Backfill) {
	for _, s := range m.Stores {
		table := find(m.Operators, s.Operator)
		if table == nil || table.Store != s.Name || !table.hasRows() || table.Final() || added(table) >= generation {
			continue
		}
		b := plan.Backfill{Generation: generation, Store: s.Name, Receivers: map[string]bool{}}
		var follow func(from string) bool
		follow = func(from string) (wanted bool) {
			for _, o := range m.receivers(from) {
				if o.Role == prop.LateOutput { // it gets the table's late input, and never its rows
					continue
				}
				// The operators of a stream cannot tell a row from a record. So they get one only if nothing behind them has had it. What
				// lies behind a new store gets the results of that, which are new in any case, unless that store only holds them for a while.
				isNew, isOld := false, false
				for _, later := range m.reached(o.Name, func(o *ManifestOperator) bool { return o.Store != "" && !o.onlyHolds() && added(o) >= generation }) {
					if m.place(later) != "" {
						isNew, isOld = isNew || (added(later) == generation && later.Past != prop.InWindows), isOld || added(later) < generation
					}
				}
				switch {
				case isNew && !isOld:
					for _, later := range m.behind(o.Name) {
						b.Receivers[later.Name] = true
						wanted = true
					}
				case isNew && o.passesRows() && follow(o.Name):
					b.Receivers[o.Name] = false
					wanted = true
				case isNew && o.Role == prop.Repartition && find(m.Operators, from).Emits != prop.Updates:
					b.Unreached = append(b.Unreached, m.newBehindRows(o.Name, func(o *ManifestOperator) bool { return added(o) == generation })...)
				}
			}
			return wanted
		}
		if follow(table.Name) || b.Unreached != nil {
			list = append(list, b)
		}
	}
	return list
}

// newBehindRows returns the first operators with a store or an output that the rows of a table reach, if they are new.
func (m *Manifest) newBehindRows(table string, isNew func(*ManifestOperator) bool) (names []string) {
	for _, o := range m.receivers(table) {
		if o.passesRows() || o.Role == prop.Repartition {
			names = append(names, m.newBehindRows(o.Name, isNew)...)
		} else if m.place(o) != "" && isNew(o) {
			names = append(names, o.Name)
		}
	}
	return names
}

// backfilledFrom returns the tables whose rows a new operator gets.
func (c *comparison) backfilledFrom(operator string) (stores []string) {
	for _, b := range c.backfills {
		if b.Receivers[operator] {
			stores = append(stores, b.Store)
		}
	}
	return stores
}

// findBackfills sets c.backfills, and refuses the operators that cannot get the rows of their tables.
func (c *comparison) findBackfills() {
	c.backfills = c.new.backfills(1, func(o *ManifestOperator) int64 {
		if c.new.isAdded(o, c.old) {
			return 1
		}
		return 0
	})
	for _, b := range c.backfills {
		for _, operator := range b.Unreached {
			c.add(Incompatible, operator, "", fmt.Sprintf("it is new, but the rows of store %q reach it only through a topic whose other readers have had them", b.Store),
				"put it behind a join of its own, with the option Named")
		}
	}
}
