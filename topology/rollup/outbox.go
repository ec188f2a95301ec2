package rollup

import (
	"maps"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// A record from a collector to a merger begins with its kind:
//
//	cellsMessage  | id of the rule | labels of a group | another spelling of its label le | one of its cells | ... |
//	reportMessage | partition | number of partitions | watermark | id of a rule | its ruleReport | ... |
//
// The hash of a group chooses one of a fixed number of keys, so that many cells share a record.
const (
	cellsMessage = iota
	reportMessage

	messageKeys = 128
)

func messageKey(group metric.Labels) int { return int(xxhash.Sum64String(string(group)) % messageKeys) }

// outbox collects the cells of one rule and window into records.
type outbox struct {
	i           *run.Instance
	next        *run.Outlet[string, []byte]
	repartition string
	messages    [messageKeys][]byte
	// everyMerger has a key for each merger that gets cells.
	everyMerger []int
}

func (o *outbox) add(rule uint32, labels metric.Labels, bound string, c *cell) error {
	key := messageKey(labels)
	m := o.messages[key]
	if len(m) == 0 {
		m = metric.AppendInts(m, cellsMessage, int64(rule))
	}
	m = c.append(metric.AppendText(metric.AppendText(m, labels), bound))
	if len(m) < rowBytes {
		o.messages[key] = m
		return nil
	}
	o.messages[key] = nil
	return o.send(key, m, c.due)
}

// flush sends the remaining cells of the window with an end.
func (o *outbox) flush(end int64) error {
	for key, m := range o.messages {
		o.messages[key] = nil
		if len(m) > 0 {
			if err := o.send(key, m, end); err != nil {
				return err
			}
		}
	}
	return nil
}

// report tells the mergers how far a collector has closed the windows of each rule, and which of them are complete. It follows the
// cells of these windows in each partition. The watermark of the app could not do that, because it has one time for all rules.
type report struct {
	partition, partitions int64
	// watermark stands for the end of the last closed window of a rule that the collector does not have, as during a deploy.
	watermark int64
	rules     map[uint32]*ruleReport
}

type ruleReport struct {
	closed int64
	coverage
	findings
}

func (c *collector) report() *report {
	r := &report{int64(c.i.Ctx.Task().Partition), int64(c.head.Partitions), c.head.Watermark, map[uint32]*ruleReport{}}
	for _, rule := range c.rules {
		r.rules[rule.id] = &ruleReport{rule.Closed, rule.coverage, c.findings(rule)}
	}
	return r
}

func (r *report) append(dst []byte) []byte {
	dst = metric.AppendInts(dst, r.partition, r.partitions, r.watermark)
	for _, id := range slices.Sorted(maps.Keys(r.rules)) {
		x := r.rules[id]
		dst = metric.AppendInts(dst, int64(id), x.closed, x.Since, x.Length, x.FormerLength, x.LengthSince, x.QuantilesSince, int64(x.Version), x.VersionSince,
			x.TotalsSince, flag(x.Settled), x.Series, int64(x.Labels), x.Step)
		dst = metric.AppendText(dst, x.Twin)
	}
	return dst
}

func readReport(d *metric.Decoder) (*report, error) {
	r := &report{d.Int(), d.Int(), d.Int(), map[uint32]*ruleReport{}}
	for d.More() {
		id := uint32(d.Int())
		x := &ruleReport{closed: d.Int()}
		x.coverage = coverage{d.Int(), d.Int(), d.Int(), d.Int(), d.Int(), uint64(d.Int()), d.Int(), d.Int()}
		x.findings = findings{d.Int() != 0, d.Int(), uint64(d.Int()), d.Int(), string(d.Text())}
		r.rules[id] = x
		if x.Length <= 0 || x.FormerLength <= 0 {
			d.Fail()
		}
	}
	return r, d.End()
}

// report sends a report to every merger.
func (o *outbox) report(r *report) error {
	if o.everyMerger == nil {
		o.findMergers()
	}
	m := r.append(metric.AppendInts(nil, reportMessage))
	for _, key := range o.everyMerger {
		if err := o.send(key, m, max(0, r.watermark)); err != nil {
			return err
		}
	}
	return nil
}

// findMergers sets everyMerger. It takes all keys if their partitions are not known.
func (o *outbox) findMergers() {
	ctx := o.i.Ctx
	reached := map[int32]bool{}
	for key := range messageKeys {
		if ctx, ok := ctx.(plan.PartitionContext); ok {
			partition, known := ctx.PartitionOf(o.repartition, []byte(strconv.Itoa(key)))
			if known && reached[partition] {
				continue
			}
			reached[partition] = true
		}
		o.everyMerger = append(o.everyMerger, key)
	}
}

func (o *outbox) send(key int, message []byte, time int64) error {
	return emit(o.i, o.next, strconv.Itoa(key), message, time)
}

// emit sends a result that belongs to a time, and not to the current record.
func emit[V any](i *run.Instance, next *run.Outlet[string, V], key string, value V, time int64) error {
	current := i.Stamp
	i.Stamp = plan.Stamp{Turn: plan.Turn{Time: time, Rank: plan.LastRank, Partition: i.Ctx.Task().Partition}, Origin: plan.Exempt}
	err := next.Send(&run.Record[string, V]{Key: key, Value: value, Time: run.At(time)})
	i.Stamp = current
	return err
}
