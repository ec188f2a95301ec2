package rollup

import (
	"maps"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// The body of a message from a collector to a merger begins with its kind:
//
//	updatesMessage | id of the rule | groupUpdate | ... |
//	reportMessage  | report |
//
// The hash of a group chooses one of a fixed number of keys, so that many groups share a record.
const (
	updatesMessage = iota
	reportMessage

	messageKeys = 128
)

func messageKey(group metric.Labels) int { return int(xxhash.Sum64String(string(group)) % messageKeys) }

// groupUpdate is what a collector tells a merger about a group.
type groupUpdate struct {
	labels metric.Labels
	// bound is an alternative spelling of the "le" value, or "".
	bound string
	// held is the time after which the collector keeps the group's windows open, or the constant [never] if it holds none.
	held  int64
	marks marks
	cells cells
}

// marks say why some windows of a group are incomplete.
type marks struct {
	// firstRound is the time of a sample in the group's first round, or 0. See first_window.go.
	firstRound int64
	// regrouped is set if an edit has added series to the group or removed some.
	regrouped bool
}

func (m marks) append(dst []byte) []byte {
	return metric.AppendInts(dst, m.firstRound, flag(m.regrouped))
}

func readMarks(d *metric.Decoder) marks { return marks{firstRound: d.Int(), regrouped: d.Int() != 0} }

func (u *groupUpdate) append(dst []byte) []byte {
	dst = metric.AppendText(metric.AppendText(dst, u.labels), u.bound)
	dst = metric.AppendInts(dst, never-u.held) // the difference is 0 if the group isn't held, which takes one byte
	return u.cells.append(u.marks.append(dst))
}

func readGroupUpdate(d *metric.Decoder) groupUpdate {
	return groupUpdate{labels: metric.Labels(d.Text()), bound: string(d.Text()), held: never - d.Int(), marks: readMarks(d), cells: readCells(d)}
}

// updateSender takes the updates of a review. Call flush after the updates of each rule.
type updateSender interface {
	add(rule uint32, u groupUpdate) error
	flush() error
}

// alreadySent is the updateSender for replaying the journal. It discards all updates, because they were sent before
// the restart.
type alreadySent struct{}

func (alreadySent) add(uint32, groupUpdate) error { return nil }
func (alreadySent) flush() error                  { return nil }

// outbox collects updates into messages, and sends them.
type outbox struct {
	i           *run.Instance
	next        *run.Outlet[string, []byte]
	repartition string
	// clock is the messages' Clock, and time is their records' timestamp.
	clock, time int64
	bodies      [messageKeys][]byte
	// everyMerger holds one message key for each merger, so that a report can be broadcast to all of them.
	everyMerger []int
}

// begin sets the times for a review's messages. Their records use the watermark as their timestamp, so that a later
// reset can tell how far the results had progressed.
func (o *outbox) begin(clock, watermark int64) {
	o.clock = clock
	o.time = watermark
}

func (o *outbox) add(rule uint32, u groupUpdate) error {
	if len(u.cells) == 0 {
		return o.addPart(rule, u)
	}
	for i := range u.cells { // add cells one by one, since a backlog's cells may not fit into one record
		part := u
		part.cells = u.cells[i : i+1]
		if err := o.addPart(rule, part); err != nil {
			return err
		}
	}
	return nil
}

func (o *outbox) addPart(rule uint32, u groupUpdate) error {
	key := messageKey(u.labels)
	body := o.bodies[key]
	if len(body) == 0 {
		body = metric.AppendInts(body, updatesMessage, int64(rule))
	}
	body = u.append(body)
	if len(body) < rowBytes {
		o.bodies[key] = body
		return nil
	}
	o.bodies[key] = nil
	return o.send(key, body)
}

func (o *outbox) flush() error {
	for key, body := range o.bodies {
		o.bodies[key] = nil
		if len(body) > 0 {
			if err := o.send(key, body); err != nil {
				return err
			}
		}
	}
	return nil
}

// report tells the mergers that a collector has sent all cells up to its watermark, except for the groups that it holds.
type report struct {
	// partitions is the number of collectors.
	partitions int64
	watermark  int64
	// began is the newest sample time in the collector's first request.
	began int64
	rules map[uint32]*ruleReport
}

type ruleReport struct {
	coverage
	findings
}

func (c *collector) report() *report {
	r := &report{partitions: int64(c.head.Partitions), watermark: c.head.Watermark, began: c.head.FirstNewest, rules: map[uint32]*ruleReport{}}
	for _, rule := range c.rules {
		r.rules[rule.id] = &ruleReport{rule.coverage, c.findings(rule)}
	}
	return r
}

func (r *report) append(dst []byte) []byte {
	dst = metric.AppendInts(dst, r.partitions, r.watermark, r.began, int64(len(r.rules)))
	for _, id := range slices.Sorted(maps.Keys(r.rules)) {
		x := r.rules[id]
		dst = metric.AppendInts(dst, int64(id), x.Added, x.Since, x.Length, x.FormerLength, x.LengthSince, x.QuantilesSince)
		dst = metric.AppendInts(dst, int64(x.Version), x.VersionSince, x.TotalsSince)
		dst = metric.AppendText(metric.AppendInts(dst, flag(x.Settled), x.Series, int64(x.Labels), x.Step), x.Twin)
	}
	return dst
}

func readReport(d *metric.Decoder) *report {
	r := &report{partitions: d.Int(), watermark: d.Int(), began: d.Int(), rules: map[uint32]*ruleReport{}}
	for range d.Count() {
		id := uint32(d.Int())
		x := &ruleReport{}
		x.coverage = coverage{Added: d.Int(), Since: d.Int(), Length: d.Int(), FormerLength: d.Int(), LengthSince: d.Int(),
			QuantilesSince: d.Int(), Version: uint64(d.Int()), VersionSince: d.Int(), TotalsSince: d.Int()}
		x.findings = findings{Settled: d.Int() != 0, Series: d.Int(), Labels: uint64(d.Int()), Step: d.Int(), Twin: string(d.Text())}
		r.rules[id] = x
		if x.Length <= 0 || x.FormerLength <= 0 {
			d.Fail()
		}
	}
	return r
}

// report sends a report to every merger.
func (o *outbox) report(r *report) error {
	if o.everyMerger == nil {
		o.findMergers()
	}
	body := r.append(metric.AppendInts(nil, reportMessage))
	for _, key := range o.everyMerger {
		if err := o.send(key, body); err != nil {
			return err
		}
	}
	return nil
}

// findMergers picks one message key per merger. If it can't tell which partition a key maps to, it uses all keys.
func (o *outbox) findMergers() {
	ctx := o.i.Ctx
	reached := map[int32]bool{}
	for key := range messageKeys {
		partition, known := ctx.PartitionOf(o.repartition, []byte(strconv.Itoa(key)))
		if known && reached[partition] {
			continue
		}
		reached[partition] = true
		o.everyMerger = append(o.everyMerger, key)
	}
}

func (o *outbox) send(key int, body []byte) error {
	m := message{clock: o.clock, collector: int64(o.i.Ctx.Task().Partition), body: body}
	return emit(o.i, o.next, strconv.Itoa(key), m.append(nil), o.time)
}

// emit sends a result stamped with the given time, instead of with the current record's stamp.
func emit[V any](i *run.Instance, next *run.Outlet[string, V], key string, value V, time int64) error {
	current := i.Stamp
	i.Stamp = plan.Stamp{Turn: plan.Turn{Time: time, Rank: plan.LastRank, Partition: i.Ctx.Task().Partition}, Origin: plan.Exempt}
	err := next.Send(&run.Record[string, V]{Key: key, Value: value, Time: run.At(time)})
	i.Stamp = current
	return err
}
