package rollup

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// collector aggregates the samples of one partition.
type collector struct {
	i        *run.Instance
	operator string
	limits   limits
	rules    []*collectedRule
	out      outbox
	journal  journal
	head     collectorHead

	// A series has a slot in one of the pages, which it keeps until it is forgotten. slots finds it by the id. free has the slots
	// without a series, the lowest one last.
	pages []page
	slots metric.Index
	free  []int32
	// relabeled has the labels of the slots that have changed since the last flush, by page. Those of a freed slot are empty.
	relabeled map[int32]map[int32]metric.Labels
	// lastSlot is that of the last sample of the current record.
	lastSlot int32

	// announced is set while the mergers know since when each rule has all samples.
	announced bool
	groupKey  []byte
	census    census
}

// collectorHead is the state that a collector writes at each commit.
type collectorHead struct {
	eventTime
	// Partitions is that of the batches. Latest is the greatest time of a sample that the collector has taken.
	Partitions int
	Latest     int64
	// Swept is the watermark at which old series were last removed.
	Swept int64
	// Rules has the rules by their ids.
	Rules map[uint64]*ruleTimes
}

type ruleTimes struct {
	// Closed is the end of the last closed window. The collector has added all samples after Since.
	Closed, Since int64
}

// collectedRule is a rule in a collector.
type collectedRule struct {
	*rule
	*ruleTimes
	groups map[metric.Labels]*group
	// next is the end of the first window that can have a cell, or never.
	next int64
	// closing is set while that window is being closed.
	closing bool
	// series is the number of series at the end of the last window. labels has the values of their labels.
	series int64
	labels map[string]*plan.LabelFigures
}

// group is the series of a partition that a rule aggregates together.
type group struct {
	rule    *collectedRule
	cells   cells
	members int
	// alone is the list with only this group.
	alone groupList
}

// groupList is a linked list of groups, and nil if it is empty. A slice would take four times the memory for each series. Most
// series have one group, and share its list.
type groupList struct {
	group *group
	rest  *groupList
}

// with returns the list with one more group.
func (l *groupList) with(g *group) *groupList {
	if l == nil {
		return &g.alone
	}
	return &groupList{g, l}
}

func (l *groupList) all(yield func(*group) bool) {
	for l != nil && yield(l.group) {
		l = l.rest
	}
}

func newCollector(i *run.Instance, n *graph.Node, rules []*rule, l limits) *collector {
	c := &collector{i: i, operator: n.Name, limits: l, relabeled: map[int32]map[int32]metric.Labels{}}
	c.out.i, c.out.next, c.journal.store = i, run.Next[string, []byte](i, n), i.Ctx.Store(n.Store.Name)
	for _, r := range rules {
		c.rules = append(c.rules, &collectedRule{rule: r, groups: map[metric.Labels]*group{}, labels: map[string]*plan.LabelFigures{}})
	}
	i.Register(c)
	return c
}

func (c *collector) at(slot int32) *series { return &c.pages[slot/pageSize].series[slot%pageSize] }

// all returns the series with their slots.
func (c *collector) all() iter.Seq2[int32, *series] {
	return func(yield func(int32, *series) bool) {
		for number, p := range c.pages {
			for i := range p.series {
				if p.series[i].time != 0 && !yield(int32(number*pageSize+i), &p.series[i]) {
					return
				}
			}
		}
	}
}

// process takes a record of the topic of samples.
func (c *collector) process(r *run.Record[string, Batch]) error {
	b, h := metric.ContentsOf(&r.Value), &c.head
	if !r.HasValue() {
		c.i.Ctx.Dropped(c.operator, plan.DropNullValue, nil)
		return nil
	}
	if h.Received == 0 && c.i.Stamp.Offset > 0 { // the earlier records are deleted or were skipped
		c.missUntil(b.Newest)
		h.First = r.Time.UnixMilli() + metric.LabelPeriod
	}
	if b.Partitions > h.Partitions {
		h.Partitions, c.announced = b.Partitions, false
	}
	h.receive(r.Time.UnixMilli(), b, c.limits)
	if b.Newest == h.Behind {
		if c.census.behind = 0; len(b.Points) > 0 {
			c.census.behind = b.Points[0].Series
		}
	}
	if b.Refused > 0 {
		c.drop(plan.DropRefusedSample, b.Refused, errors.New(b.Refusal))
	}
	c.logRecord()
	var late, unordered droppedSamples
	for i := range b.Points {
		c.take(&b.Points[i], &late, &unordered)
	}
	if late.count > 0 {
		c.drop(plan.DropLateSample, late.count, fmt.Errorf("a sample of %s has the time %s, but windows were closed until %s",
			c.nameOf(late.series), plan.TimeText(late.time), plan.TimeText(h.Watermark)))
	}
	if unordered.count > 0 {
		c.drop(plan.DropUnorderedSample, unordered.count, fmt.Errorf("the sample of %s for %s has arrived after a later one",
			c.nameOf(unordered.series), plan.TimeText(unordered.time)))
	}
	h.advance(c.limits, c.leastPromise)
	return c.closeWindows()
}

// droppedSamples counts the samples of a record that are dropped for one reason, and has one of them as an example.
type droppedSamples struct {
	count  int
	series uint64
	time   int64
}

func (l *droppedSamples) add(p *metric.Point) { *l = droppedSamples{l.count + 1, p.Series, p.Time} }

func (c *collector) drop(reason plan.DropReason, samples int, cause error) {
	for range samples {
		c.i.Ctx.Dropped(c.operator, reason, cause)
	}
}

var errUnknownSeries = errors.New("the labels of a series are not in the part of the topic that the rollup has read, so the windows until then have no results")

// find returns the slot of a series.
func (c *collector) find(id uint64) (slot int32, known bool) {
	return c.slots.Find(id, func(slot int32) bool {
		return int(slot) < len(c.pages)*pageSize && c.at(slot).id == id && c.at(slot).time != 0
	})
}

// take adds a sample, unless it is dropped.
func (c *collector) take(p *metric.Point, late, unordered *droppedSamples) {
	slot, known := c.find(p.Series)
	switch {
	case known:
	case p.Labels != "":
		slot = c.allocate(p.Labels)
		c.register(slot, p.Labels)
	case p.Time <= c.head.Watermark: // the series is forgotten
		late.add(p)
		return
	default:
		c.missUntil(p.Time)
		c.drop(plan.DropUnknownSeries, 1, errUnknownSeries)
		return
	}
	s := c.at(slot)
	switch reason := s.refuses(&p.Reading, &c.head.eventTime, c.limits); reason {
	case "":
	case plan.DropLateSample:
		late.add(p)
		return
	case plan.DropUnorderedSample:
		unordered.add(p)
		return
	default:
		c.drop(reason, 1, nil)
		return
	}
	c.logSample(slot, s, &p.Reading)
	c.pages[slot/pageSize].changed = true
	if c.apply(s, &p.Reading, &c.head.eventTime) {
		late.add(p)
	} else if hasNoValue(&p.Reading) && !metric.IsStale(p.Value) && s.groups != nil {
		c.drop(plan.DropNaN, 1, nil)
	}
}

// missUntil notes that samples are missing up to a time.
func (c *collector) missUntil(time int64) {
	for _, r := range c.rules {
		if end := r.windowEnd(time); end > r.Since {
			r.Since, c.announced = end, false
		}
	}
}

// apply adds a sample to the open windows of its series, and reports whether it is late for a rule. A late sample still becomes the
// last one of its series, so that its increase does not show as a spike in a later window. p is the event time at its arrival.
func (c *collector) apply(s *series, r *metric.Reading, p *eventTime) (late bool) {
	value, histogram, first := s.increase(r)
	// A counter that returns after a long gap is not new, unless it has fallen.
	isNew := r.Time > p.First+lookback && (s.valueTime == 0 || r.Value < s.value)
	for g := range s.groups.all {
		rule := g.rule
		// The series has had its former value at the ends of the windows since then.
		for end := max(rule.windowEnd(s.time), rule.Closed+rule.every[0]); end < r.Time && s.existsAt(end); end += rule.every[0] {
			g.cells.at(end).addSeries(s)
		}
		end := rule.windowEnd(r.Time)
		rule.next = min(rule.next, max(end, rule.Closed+rule.every[0]))
		if hasNoValue(r) {
			continue
		}
		if end <= rule.Closed {
			late = late || end > rule.Since
			continue
		}
		cell, counts := g.cells.at(end), !first || rule.FromZero && isNew
		switch {
		case histogram != nil && counts:
			cell.histogram = metric.Add(cell.histogram, histogram)
		case histogram != nil:
			cell.histogram = metric.Add(cell.histogram, noObservations)
		case counts:
			cell.increase += value
			fallthrough
		default:
			cell.addValue(r.Value, len(rule.Quantiles) > 0)
		}
	}
	s.remember(r, p.Clock, p.Watermark)
	c.head.Latest = max(c.head.Latest, r.Time)
	return late
}

// allocate returns a free slot for a new series.
func (c *collector) allocate(labels metric.Labels) int32 {
	if len(c.free) == 0 {
		c.pages = append(c.pages, newPage())
		for i := range int32(pageSize) {
			c.free = append(c.free, int32(len(c.pages))*pageSize-1-i)
		}
	}
	slot := c.free[len(c.free)-1]
	c.free = c.free[:len(c.free)-1]
	c.relabel(slot, labels)
	return slot
}

// register puts a series into a slot, and into its group in each rule that selects it.
func (c *collector) register(slot int32, labels metric.Labels) {
	s := c.at(slot)
	s.id = xxhash.Sum64String(string(labels))
	c.slots.Add(s.id, slot)
	for _, r := range c.rules {
		if r.selector.matches(labels) {
			c.groupKey = r.appendGroup(c.groupKey[:0], labels)
			g := r.group(c.groupKey)
			g.members, s.groups = g.members+1, s.groups.with(g)
			r.countLabels(labels)
		}
	}
}

// group returns the group with these encoded labels, and adds it if it is missing.
func (r *collectedRule) group(labels []byte) *group {
	g := r.groups[metric.Labels(labels)]
	if g == nil {
		g = &group{rule: r}
		g.alone.group = g
		r.groups[metric.Labels(labels)] = g
	}
	return g
}

// leastPromise returns the least time of the series and requests that windows wait for, or never.
func (c *collector) leastPromise() int64 {
	least := cmp.Or(c.head.Behind, never)
	c.census.slowest, c.census.behind = c.census.behind, 0
	for i := range c.pages {
		if s := c.pages[i].slowestSeries(&c.head.eventTime, c.limits); s != nil && s.time <= least {
			least, c.census.slowest = s.time, s.id
		}
	}
	if c.census.slowestAt, c.census.figures = least, nil; c.isDelayed() && c.census.slowest != 0 {
		c.i.Ctx.Warn(c.operator, fmt.Errorf("%s: if its sender is not catching up, correct its clock or lower max_delay", c.Rollup().Wait()))
	}
	return least
}

// closeWindows sends the cells of all windows that the watermark has reached, the earliest first.
func (c *collector) closeWindows() error {
	if !c.announced {
		c.announced = true
		if err := c.out.announce(c.i.Ctx.Task().Partition, &c.head, c.rules); err != nil {
			return err
		}
	}
	for {
		end := int64(never)
		for _, r := range c.rules {
			end = min(end, r.next)
		}
		if end > c.head.Watermark {
			break
		}
		if err := c.closeAt(end); err != nil {
			return err
		}
	}
	for _, r := range c.rules {
		r.Closed = max(r.Closed, c.head.Watermark/r.every[0]*r.every[0])
	}
	if c.head.Watermark-c.head.Swept >= lookback {
		return run.Broken(c.i, c.operator, c.sweep())
	}
	return nil
}

// closeAt closes the windows with one end.
func (c *collector) closeAt(end int64) error {
	for _, r := range c.rules {
		r.closing = r.next == end
	}
	for _, s := range c.all() {
		if !s.existsAt(end) {
			continue
		}
		for g := range s.groups.all {
			if g.rule.closing {
				g.cells.at(end).addSeries(s)
			}
		}
	}
	for _, r := range c.rules {
		if !r.closing {
			continue
		}
		r.Closed, r.next, r.series = end, never, 0
		for labels, g := range r.groups {
			if g.cells.first() == end {
				cell := g.cells.take()
				r.next, r.series = end+r.every[0], r.series+cell.series
				if err := c.out.add(r.id, labels, &cell); err != nil {
					return err
				}
			}
			r.next = min(r.next, g.cells.first())
		}
		if err := c.out.flush(end); err != nil {
			return err
		}
	}
	c.census.figures = nil
	return nil
}

// sweep removes the series that have ended long ago. Their slots get other labels, so the journal cannot be applied any more.
func (c *collector) sweep() error {
	c.head.Swept = c.head.Watermark
	before := c.slots.Len()
	for slot, s := range c.all() {
		if s.time >= c.head.Watermark-forgetAfter {
			continue
		}
		for g := range s.groups.all {
			g.members--
		}
		c.slots.Remove(s.id)
		*s, c.free, c.journal.outdated = series{}, append(c.free, slot), true
		c.pages[slot/pageSize].changed = true
		c.relabel(slot, "")
	}
	slices.SortFunc(c.free, func(a, b int32) int { return int(b - a) }) // so that new series fill few pages
	for _, r := range c.rules {
		maps.DeleteFunc(r.groups, func(_ metric.Labels, g *group) bool { return g.members == 0 && len(g.cells) == 0 })
	}
	return c.recount(before - c.slots.Len())
}

// Punctuate implements run.Stateful. Only records move the time of a collector.
func (c *collector) Punctuate() error { return nil }

// Follow implements run.Timed. The watermark of the input is that of the timestamps of the records, and not that of the samples.
func (c *collector) Follow(int64) {}

// Hold implements run.Timed.
func (c *collector) Hold(plan.Watermark) plan.Watermark {
	return plan.Watermark{Time: c.head.Watermark, Busy: c.head.Received != 0}
}

// damaged returns the error for a store that cannot be decoded, or nil if err is nil.
func damaged(err error) error {
	if errors.Is(err, metric.ErrEncoding) {
		return fmt.Errorf("%w: %w", state.ErrDamaged, err)
	}
	return err
}
