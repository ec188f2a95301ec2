package rollup

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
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
	// configured has the rules of the program. While the state is restored, rules has those with which it was saved.
	configured []*rule
	rules      []*collectedRule
	byID       map[uint32]*collectedRule
	retired    []*collectedRule // see sendRetired
	out        outbox
	journal    journal
	head       collectorHead

	// A series has a slot in one of the pages, which it keeps until it is forgotten. slots finds it by the id. free has the slots
	// without a series, the lowest one last.
	pages []page
	slots metric.Index
	free  []int32
	// relabeled has the labels of the slots that have changed since the last flush, by page. Those of a freed slot are empty.
	relabeled map[int32]map[int32]metric.Labels
	// lastSlot is that of the last sample of the current record.
	lastSlot int32
	// hasRequests is set once rewind has seen a request.
	hasRequests bool

	// reported is the minute of the watermark at the last report to the mergers, or 0 if they need another one.
	reported int64
	groupKey []byte
	census   census
}

// collectorHead is the state that a collector writes at each commit.
type collectorHead struct {
	eventTime
	// Partitions is that of the batches. Latest is the greatest time of a sample that the collector has taken.
	Partitions int
	Latest     int64
	// Swept is the watermark at which old series were last removed.
	Swept int64
	place
}

// ruleTimes is the state of a rule that a collector writes whenever it has changed.
type ruleTimes struct {
	progress
	coverage
	// Edited is eventTime.Clock at the last edit of the groups. Sparse is eventTime.Clock since which a series has had too few
	// samples for the windows, plus one, or 0.
	Edited, Sparse int64
}

// collectedRule is a rule in a collector.
type collectedRule struct {
	*rule
	ruleTimes
	groups map[metric.Labels]*group
	// next is the end of the first window that can have a cell, or never. due is that of the first open one.
	next, due int64
	// closing is set while the window next is being closed.
	closing bool
	// slowest is the series with the least promise, which is slowestAt.
	slowest   uint64
	slowestAt int64
	// members is the number of its series, and series counts those at the end of the last window.
	members, series int64
	// step is the longest interval of a series for which the rule waits.
	step     int64
	presence presence
	// labels has the values of their labels.
	labels map[string]*rollupinfo.LabelFigures
}

// close notes that the windows up to an end are closed.
func (r *collectedRule) close(end int64) {
	r.Closed = end
	r.due = r.windowEnd(end + 1)
}

// group is the series of a partition that a rule aggregates together.
type group struct {
	rule    *collectedRule
	cells   cells
	members int
	// bound is another spelling of the label le that a series has, or "".
	bound string
	// id is that of a series with the labels of the group.
	id uint64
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

// newCollector returns a collector that sends its cells through the repartition with a name.
func newCollector(i *run.Instance, n *graph.Node, repartition string, rules []*rule, l limits) *collector {
	c := &collector{i: i, operator: n.Name, limits: l, configured: rules, relabeled: map[int32]map[int32]metric.Labels{}}
	c.out = outbox{i: i, next: run.Next[string, []byte](i, n), repartition: repartition}
	c.journal.store = i.Ctx.Store(n.Store.Name)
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
	b := metric.ContentsOf(&r.Value)
	h := &c.head
	if !r.HasValue() {
		c.i.Ctx.Dropped(c.operator, plan.DropNullValue, nil)
		return nil
	}
	if err := c.sendRetired(); err != nil {
		return err
	}
	ctx, _ := c.i.Ctx.(plan.PartitionContext)
	if ctx != nil && ctx.Rewound() > 0 {
		c.rewind(ctx.Rewound(), min(b.Newest, r.Time.UnixMilli()))
	}
	if h.Received == 0 && c.i.Stamp.Offset > 0 { // the earlier records are deleted or were skipped
		c.missUntil(b.Newest)
		h.First = r.Time.UnixMilli() + metric.LabelPeriod
	}
	if b.Partitions > h.Partitions {
		h.Partitions = b.Partitions
		c.reported = 0
	}
	h.receive(r.Time.UnixMilli(), b, c.limits)
	c.noteRequest(b)
	if b.Refused > 0 && int(h.Task) < b.Partitions { // the others have it from their parent
		c.drop(rollupinfo.DropRefusedSample, b.Refused, errors.New(b.Refusal))
	}
	c.logRecord()
	var dropped []droppedSamples
	isShared := ctx != nil && ctx.IsShared(c.i.Stamp.Offset)
	for i := range b.Points {
		if isShared && !h.owns(b.Points[i].Series) {
			continue
		}
		if reason := c.take(&b.Points[i]); reason != "" {
			at := slices.IndexFunc(dropped, func(d droppedSamples) bool { return d.reason == reason })
			if at < 0 {
				at = len(dropped)
				dropped = append(dropped, droppedSamples{reason: reason, example: &b.Points[i]})
			}
			dropped[at].count++
		}
	}
	for _, d := range dropped {
		var cause error
		if text := dropCauses[d.reason]; text != "" {
			cause = fmt.Errorf("the sample of %s for %s %s", c.nameOf(d.example.Series), plan.TimeText(d.example.Time), text)
		}
		c.drop(d.reason, d.count, cause)
	}
	c.advance()
	return c.closeWindows()
}

// droppedSamples counts the samples of a record that are dropped for one reason.
type droppedSamples struct {
	reason  plan.DropReason
	count   int
	example *metric.Point
}

// dropCauses explains the reasons that are a problem.
var dropCauses = map[plan.DropReason]string{
	rollupinfo.DropLateSample:      "has arrived after its window had closed, so it counts only for totals and for longer windows",
	rollupinfo.DropOldSample:       "does not count, because it is too old to be told from a repeated one",
	rollupinfo.DropUnorderedSample: "has arrived after a later one",
	rollupinfo.DropCollision:       "does not fit the others, so the series probably has two senders, and only the growth of one counts",
	rollupinfo.DropUnknownSeries:   "has its labels in a part of the topic that the rollup has not read, so the windows until then have no results",
}

func (c *collector) drop(reason plan.DropReason, samples int, cause error) {
	for range samples {
		c.i.Ctx.Dropped(c.operator, reason, cause)
	}
}

// find returns the slot of a series.
func (c *collector) find(id uint64) (slot int32, known bool) {
	return c.slots.Find(id, func(slot int32) bool {
		return int(slot) < len(c.pages)*pageSize && c.at(slot).id == id && c.at(slot).time != 0
	})
}

// take adds a sample. It returns why the sample does not count for all windows, or "".
func (c *collector) take(p *metric.Point) plan.DropReason {
	slot, known := c.find(p.Series)
	switch {
	case known:
	case p.Labels != "":
		slot = c.allocate(p.Labels)
		c.register(slot, p.Labels)
	case p.Time <= c.head.Watermark:
		return rollupinfo.DropOldSample
	default:
		c.missUntil(p.Time)
		return rollupinfo.DropUnknownSeries
	}
	s := c.at(slot)
	reason := s.refuses(&p.Reading, &c.head.eventTime, c.limits)
	if reason == "" {
		p.Passed = p.Passed || s.isEcho(&p.Reading)
		c.logSample(slot, s, &p.Reading)
		c.pages[slot/pageSize].changed = true
		reason = c.apply(s, &p.Reading, &c.head.eventTime)
	}
	if s.groups == nil && reason != plan.DropDuplicate && reason != rollupinfo.DropReplica { // no result is affected
		return ""
	}
	return reason
}

// missUntil notes that samples are missing up to a time.
func (c *collector) missUntil(time int64) {
	for _, r := range c.rules {
		r.Since = max(r.Since, r.windowEnd(time))
	}
}

// apply adds a sample to the windows of its series, and returns the result of take. p is the event time at its arrival.
func (c *collector) apply(s *series, r *metric.Reading, p *eventTime) (reason plan.DropReason) {
	if r.Time > p.Forgotten {
		s.kind &^= mayRepeat
	} else if s.time == 0 || s.kind&mayRepeat != 0 {
		s.kind |= mayRepeat
		s.remember(r, p.Clock, p.Watermark)
		return rollupinfo.DropOldSample
	}
	var v verdict
	if !hasNoValue(r) {
		v = s.grow(r, p)
	} else if !metric.IsStale(r.Value) {
		reason = rollupinfo.DropNaN
	}
	for g := range s.groups.all {
		if g.add(s, r, &v, r.Time > p.First+lookback && s.valueTime == 0) {
			reason = rollupinfo.DropLateSample
		}
	}
	if v.colliding {
		reason = rollupinfo.DropCollision
	} else if v.reset && s.kind&isCounter != 0 {
		c.census.resets++
	}
	s.remember(r, p.Clock, p.Watermark)
	c.head.Latest = max(c.head.Latest, r.Time)
	return reason
}

// add adds a sample to the cells of a group, and reports whether it is late. isNew says whether Rule.FromZero applies to it.
//
// A late sample gets a cell for its own window, which is sent with the first open one. The merger adds it to what it can still change.
func (g *group) add(s *series, r *metric.Reading, v *verdict, isNew bool) (late bool) {
	rule := g.rule
	// The series has had its former value at the ends of the windows since then.
	for end := max(rule.windowEnd(s.time), rule.due); end < r.Time && s.existsAt(end) && !rule.leavesOut(s); end += rule.every[0] {
		if end > rule.Closed {
			g.cells.at(end, end).addSeries(s)
		}
	}
	for i := range v.mistaken {
		if end := rule.windowEnd(v.mistaken[i].time); end > rule.Closed {
			g.cells.at(end, end).takeBack(&v.mistaken[i])
		}
	}
	end := rule.windowEnd(r.Time)
	due := max(end, rule.due)
	rule.next = min(rule.next, due)
	// The server gets either the sample or its growth.
	isLeftOut := rule.replacesInput && r.Passed
	if hasNoValue(r) || isLeftOut || due <= rule.Closed { // the last happens while the journal is applied
		return false
	}
	cell := g.cells.at(due, end)
	counts := !v.first || (rule.FromZero && isNew)
	cell.bounds |= s.kind & bounds
	switch {
	case v.histogram != nil && counts:
		cell.histogram = metric.Add(cell.histogram, v.histogram)
	case v.histogram != nil:
		cell.histogram = metric.Add(cell.histogram, noObservations)
	case counts:
		cell.increase += v.value
		fallthrough
	default:
		cell.addValue(r.Value, len(rule.Quantiles) > 0)
	}
	return end < due && end > rule.Since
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

// register puts a series into a slot and into its groups.
func (c *collector) register(slot int32, labels metric.Labels) {
	s := c.at(slot)
	s.id = xxhash.Sum64String(string(labels))
	c.slots.Add(s.id, slot)
	c.join(s, labels)
}

// join puts a series without groups into its group in each rule that selects it.
func (c *collector) join(s *series, labels metric.Labels) {
	for _, r := range c.rules {
		input := r.input(labels)
		if input == "" {
			continue
		}
		var bound string
		c.groupKey, bound = r.appendGroup(c.groupKey[:0], input)
		g := r.group(c.groupKey)
		r.members++
		g.members++
		s.groups = s.groups.with(g)
		if bound != "" {
			s.kind = s.kind&^bounds | hasOtherBound
			if g.bound == "" || bound < g.bound {
				g.bound = strings.Clone(bound)
			}
		} else if s.kind&bounds == 0 {
			s.kind |= hasUsualBound
		}
		if r.has(Increase, Rate, Total) {
			s.kind |= isCounter
		}
		r.countLabels(input)
	}
}

// leave takes a series out of its groups.
func (s *series) leave() {
	for g := range s.groups.all {
		g.members--
		g.rule.members--
	}
	s.groups = nil
	s.kind = s.kind &^ fromLabels
}

// group returns the group with these encoded labels, and adds it if it is missing.
func (r *collectedRule) group(labels []byte) *group {
	g := r.groups[metric.Labels(labels)]
	if g == nil {
		g = &group{rule: r, id: xxhash.Sum64(labels)}
		g.alone.group = g
		r.groups[metric.Labels(labels)] = g
	}
	return g
}

// closeWindows sends the cells of the windows that are to be closed, the earliest first, and then reports that.
func (c *collector) closeWindows() error {
	if c.isTimeToClose() {
		for {
			end := int64(never)
			for _, r := range c.rules {
				if r.next <= r.Watermark {
					end = min(end, r.next)
				}
			}
			if end == never {
				break
			}
			if err := c.closeAt(end); err != nil {
				return err
			}
		}
		for _, r := range c.rules {
			r.close(max(r.Closed, r.lastEnd(r.Watermark)))
		}
		c.logClosing()
		c.reported = 0
		c.census.figures = nil
	}
	if minute := max(1, c.head.Watermark/time.Minute.Milliseconds()); minute != c.reported {
		c.reported = minute
		if err := c.out.report(c.report()); err != nil {
			return err
		}
	}
	if c.head.Watermark-c.head.Swept >= lookback {
		return run.Broken(c.i, c.operator, c.sweep())
	}
	return nil
}

// closeAt closes the windows with one end.
func (c *collector) closeAt(end int64) error {
	for _, r := range c.rules {
		r.closing = r.next == end && end <= r.Watermark
	}
	for _, s := range c.all() {
		if !s.existsAt(end) {
			continue
		}
		for g := range s.groups.all {
			if g.rule.closing && !g.rule.leavesOut(s) {
				g.cells.at(end, end).addSeries(s)
			}
		}
	}
	for _, r := range c.rules {
		if r.closing {
			if err := c.sendCells(r, end); err != nil {
				return err
			}
		}
	}
	return nil
}

// sendCells sends the cells of a rule that are due at the end of a window.
func (c *collector) sendCells(r *collectedRule, end int64) error {
	r.next = never
	r.series = 0
	for labels, g := range r.groups {
		for g.cells.first() <= end {
			cell := g.cells.take()
			r.next = end + r.every[0]
			if cell.end == end {
				r.series += cell.series
			}
			if err := c.out.add(r.id, labels, g.bound, &cell); err != nil {
				return err
			}
		}
		if len(g.cells) > 0 {
			r.next = min(r.next, r.windowEnd(g.cells.first()))
		}
	}
	return c.out.flush(end)
}

// silentAfter is the silence after which every receiver has forgotten a series, and sends its labels again.
const silentAfter = int64(17 * time.Minute / time.Millisecond)

// sweep removes the series that have ended long ago. Their slots get other labels, so the journal cannot be applied any more.
func (c *collector) sweep() error {
	h := &c.head
	h.Swept = h.Watermark
	before := c.slots.Len()
	for slot, s := range c.all() {
		if s.time >= h.Watermark-forgetAfter || s.silence(&h.eventTime) <= silentAfter {
			continue
		}
		if s.groups != nil {
			if s.time >= h.Watermark-c.limits.maxDelay {
				continue
			}
			h.Forgotten = max(h.Forgotten, s.time)
		}
		c.forget(slot)
	}
	return c.tidy(before)
}

// forget removes a series. Call tidy afterwards.
func (c *collector) forget(slot int32) {
	s := c.at(slot)
	s.leave()
	c.slots.Remove(s.id)
	*s = series{}
	c.free = append(c.free, slot)
	c.journal.outdated = true
	c.pages[slot/pageSize].changed = true
	c.relabel(slot, "")
}

// tidy removes what only forgotten series have needed. before is the number of series before that.
func (c *collector) tidy(before int) error {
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
