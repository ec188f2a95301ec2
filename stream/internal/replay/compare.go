package replay

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/schema/exact"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/topology/serde"
)

// comparison examines the results of one output.
type comparison struct {
	*replay
	*output
	summary *summary
	loop    bool
	// unseen is set if the deployed app may owe results with times before its horizon.
	unseen bool
	// These fields describe each partition of the deployed app's output topic, to explain why a result may be absent.
	// written is the highest record timestamp. closed is the highest watermark that the app must have reached to emit
	// those records. deleted is the event time up to which retention may have deleted records.
	written, closed, deleted []int64
}

// examine prints or compares the results of an output.
func (r *replay) examine(ctx context.Context, o *output) (err error) {
	if r.Diff && o.Target != nil {
		r.note("Sink %q is not compared, because the cluster does not keep what was written to it. Without --diff, the replay prints its records.", o.name)
		return nil
	}
	c := &comparison{replay: r, output: o, summary: &summary{name: o.name}, loop: r.graph.isLoop(o.topic)}
	hasUnprocessed := r.deployed.horizon < latest
	c.unseen = r.deployed.unseen || (hasUnprocessed && o.mayBeBackdated())
	r.report.outputs = append(r.report.outputs, c.summary)
	if r.Diff {
		if err := c.readSettings(ctx); err != nil || c.summary.obstacle != "" {
			return err
		}
	}
	c.summary.table = o.table
	c.summary.doubts = o.doubts()
	replayed, err := r.scratch.newRows(ctx, o.table)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, replayed.store.Close()) }()
	if err := c.readReplayed(ctx, replayed); err != nil {
		return err
	}
	if !r.Diff {
		return c.print(ctx, replayed)
	}
	deployed, err := r.scratch.newRows(ctx, o.table)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, deployed.store.Close()) }()
	if err := c.readDeployed(ctx, deployed); err != nil {
		return err
	}
	match(deployed.all(ctx), replayed.all(ctx), c.equal, func(old, replay *row) {
		c.count(old, replay)
		r.progress().Str("output", o.name).Int64("results", c.summary.sum(equal, numOutcomes)).Msg("replay: comparing results")
	})
	return cmp.Or(deployed.err, replayed.err)
}

// readSettings adapts the comparison to the settings of the topic.
func (c *comparison) readSettings(ctx context.Context) error {
	policy, err := c.setting(ctx, c.topic, "cleanup.policy")
	if err != nil {
		return err
	}
	c.table = c.table || strings.Contains(policy, "compact")
	timestamps, err := c.setting(ctx, c.topic, "message.timestamp.type")
	if timestamps == "LogAppendTime" {
		c.summary.obstacle = "the cluster replaces the event times of its records (message.timestamp.type is LogAppendTime)"
	}
	if c.topics[c.topic] == nil {
		c.note("Topic %q does not exist, so all of its results are new.", c.topic)
	}
	return err
}

// keeps reports whether a record can affect the results in the range. Every table record can, because it may replace
// an earlier row.
func (c *comparison) keeps(r *plan.Record) bool {
	return c.table || (r.Timestamp >= c.Range.From && r.Timestamp < c.Range.To)
}

func (c *comparison) readReplayed(ctx context.Context, into *rows) error {
	for _, l := range c.scratch.logs[c.topic] {
		for feed := l.feed(0); feed.chunk.Next < l.committed; {
			chunk, err := feed.Next()
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			c.progress().Str("output", c.name).Msg("replay: sorting results")
			for i := range chunk.Records {
				// Without Diff, the input stops at Range.To, so an earlier window can be complete even though it is still open.
				if r := &chunk.Records[i]; c.keeps(r) && err == nil {
					err = into.add(r, r.Offset >= l.final && (c.Diff || c.Range.To == latest))
				}
			}
			if err != nil {
				return err
			}
		}
	}
	return into.flush()
}

func (c *comparison) readDeployed(ctx context.Context, into *rows) error {
	from, err := c.offsets(ctx, c.topic, max(0, c.Range.From), false)
	if err != nil {
		return err
	}
	n := int(c.layout.Partitions[c.topic])
	c.written = slices.Repeat([]int64{earliest}, n)
	c.closed = slices.Repeat([]int64{earliest}, n)
	c.deleted = slices.Repeat([]int64{earliest}, n)
	// A stream-stream join emits matches immediately, so its output doesn't show how far it has emitted unmatched records.
	waits := c.extent(0, nil).closes > 0 && all(upstream(c.writers...), func(n *node) bool {
		return n.Holds != prop.HoldsUnmatched && !(n.Holds == prop.HoldsWindows && n.Emits == prop.Records)
	})
	hidesWindow := !c.codec.Windowed && c.hasOverlappingWindows()
	for i, p := range c.partitions(c.topic) {
		if from[p] < 0 { // all its records are older
			continue
		}
		if err := c.read(ctx, p, from[p], c.deployed.ends[p], func(r *plan.Record) error {
			c.written[i] = max(c.written[i], r.Timestamp)
			if waits && hidesWindow { // the record may be from the first window that contains its time
				c.closed[i] = max(c.closed[i], r.Timestamp+1)
			} else if waits {
				c.closed[i] = max(c.closed[i], c.extentOf(r).closes)
			}
			if !c.keeps(r) {
				return nil
			}
			return into.add(r, false)
		}); err != nil {
			return err
		}
	}
	return cmp.Or(c.findDeleted(ctx), into.flush())
}

// findDeleted estimates the event time up to which retention has deleted results. It uses the latest timestamp among
// the truncated partitions' first records. If a truncated partition is empty, any of its results may have been
// deleted.
func (c *comparison) findDeleted(ctx context.Context) error {
	starts, err := c.offsets(ctx, c.topic, client.EarliestOffset, false)
	if err != nil {
		return err
	}
	bound := earliest
	for p, start := range starts {
		if start == 0 {
			continue
		}
		c.deleted[p.Partition] = latest
		if err := c.read(ctx, p, start, c.deployed.ends[p], func(r *plan.Record) error {
			c.deleted[p.Partition] = r.Timestamp
			bound = max(bound, r.Timestamp)
			return io.EOF
		}); err != nil {
			return err
		}
	}
	for p, start := range starts {
		if start > 0 {
			c.deleted[p.Partition] = max(c.deleted[p.Partition], bound)
		}
	}
	if bound > earliest {
		c.summary.doubts = append(c.summary.doubts, fmt.Sprintf("retention has deleted its oldest records, "+
			"and the replay assumes that none of them was later than %s", plan.TimeText(bound)))
	}
	return nil
}

// extentOf returns the range of input that a result depends on.
func (c *comparison) extentOf(r *plan.Record) extent {
	var window *serde.Window
	if c.codec.Windowed && r.Key != nil {
		if key, _, err := c.codec.Decode(&plan.Record{Key: r.Key, Headers: r.Headers}); !c.failed(err) {
			w := key.(interface {
				StartTime() time.Time
				EndTime() time.Time
			})
			window = &serde.Window{Start: w.StartTime().UnixMilli(), End: w.EndTime().UnixMilli()}
		}
	}
	return c.extent(max(0, r.Timestamp), window)
}

// place returns the reason why a row can't be compared, or the outcome equal if it can. inside reports whether the
// row belongs to the replayed range. A table row does if its first updates fall in the range, even if its last update
// is later.
func (c *comparison) place(r *row, replayed bool) (_ outcome, inside bool) {
	e := c.extentOf(&r.Record)
	inside = r.Timestamp >= c.Range.From && (r.Timestamp < c.Range.To || (replayed && e.first < c.Range.To))
	switch {
	case e.cut:
		return cutAtStart, inside
	case e.last >= c.Range.To:
		return cutAtEnd, inside
	case max(e.last, e.closes-1) >= c.deployed.horizon:
		return unprocessed, inside
	case r.provisional || (e.closes > 0 && e.closes > e.newest):
		return stillOpen, inside
	}
	return equal, inside
}

// count classifies a pair of rows and adds the outcome to the summary. Either row may be nil, but not both.
func (c *comparison) count(old, replay *row) {
	result := equal
	counts := false
	for _, r := range []*row{old, replay} {
		if r != nil {
			reason, inside := c.place(r, r == replay)
			result = cmp.Or(result, reason)
			counts = counts || (inside && r.exists())
		}
	}
	if !counts {
		return
	}
	if result == equal {
		result = c.judge(old, replay)
	}
	s := c.summary
	s.counts[result]++
	if result.isDifference() && s.counts[result] <= int64(c.Examples) {
		s.examples = append(s.examples, example{result, c.keyText(cmp.Or(replay, old)), c.valueText(old), c.valueText(replay)})
	}
}

// judge compares two rows whose input both the deployed app and the replay have processed.
func (c *comparison) judge(old, replay *row) outcome {
	switch {
	case old.exists() && replay.exists() && c.equal(old, replay):
		return equal
	case replay == nil && c.loop:
		return foreign
	case replay == nil:
		return missing
	}
	// A record without a key can be in any partition, so start with the maximum over all partitions.
	written := slices.Max(c.written)
	closed := slices.Max(c.closed)
	deleted := slices.Max(c.deleted)
	if replay.Key != nil {
		p := client.PartitionOf(replay.Key, int32(len(c.written)))
		written = c.written[p]
		closed = c.closed[p]
		deleted = c.deleted[p]
	}
	e := c.extentOf(&replay.Record)
	start := replay.Timestamp
	if e.closes > 0 && e.first > earliest/2 {
		start = e.first // the results of a window are written together
	}
	later := old == nil || old.Timestamp < replay.Timestamp
	afterLastClosed := e.closes > 0 && e.closes >= closed
	switch {
	case old == nil && start <= deleted:
		return expired
	case c.topics[c.topic] == nil:
	case !later:
	case c.deployed.calling && c.followsCalls():
		return unwritten
	case afterLastClosed && (c.unseen || e.closes > min(e.passed, c.deployed.watermark)):
		return unwritten // a quiet partition may still be holding back the deployed app's watermark
	case e.closes > max(0, e.passed, c.deployed.holding):
		return unwritten // a quiet partition's task may still hold this result, even if others have written later ones
	case e.closes == 0 && replay.Timestamp >= written && c.unseen:
		return unwritten
	}
	switch {
	case !old.exists():
		return added
	case !replay.exists():
		return missing
	}
	return different
}

// equal reports whether the values of two rows are equal.
func (c *comparison) equal(a, b *row) bool {
	if a.Value == nil || b.Value == nil || bytes.Equal(a.Value, b.Value) {
		return (a.Value == nil) == (b.Value == nil)
	}
	return tolerance(c.Tolerance).equal(reflect.ValueOf(c.decode(a)), reflect.ValueOf(c.decode(b)), 0)
}

// undecodable is a value that its serde rejects.
type undecodable []byte

// decode returns the value of a row. It does not decode JSON into the type of the program, because that would hide the fields that
// only the deployed app writes.
func (c *comparison) decode(r *row) any {
	if r.decoded != nil {
		return *r.decoded
	}
	var value any
	var err error
	if c.isJSON(r) {
		value, err = exact.JSONTree(r.Value)
	} else {
		_, value, err = c.codec.Decode(&r.Record)
	}
	if c.failed(err) {
		value = undecodable(r.Value)
	}
	r.decoded = &value
	return value
}

func (c *comparison) isJSON(r *row) bool {
	return strings.HasPrefix(strings.TrimPrefix(c.ValueFormat, "typed("), "json(") && json.Valid(r.Value)
}

// keyText formats a row's key for display. For a stream record, it appends the timestamp.
func (c *comparison) keyText(r *row) string {
	text := "null"
	if r.Key != nil {
		key, _, err := c.codec.Decode(&plan.Record{Key: r.Key, Headers: r.Headers})
		if c.failed(err) {
			key = r.Key
		}
		text = printable.String(plan.Text(key))
	}
	if !r.ofTable() {
		text += " at " + plan.TimeText(r.Timestamp)
	}
	return text
}

// valueText formats a row's value for display. It returns "" if the row doesn't exist.
func (c *comparison) valueText(r *row) string {
	switch {
	case !r.exists():
		return ""
	case r.Value == nil:
		return "null"
	case c.isJSON(r):
		return printable.String(plan.Text(r.Value))
	}
	value := c.decode(r)
	if raw, ok := value.(undecodable); ok {
		value = []byte(raw)
	}
	return printable.String(plan.Text(value))
}

// print writes a line for each result in the range.
func (c *comparison) print(ctx context.Context, replayed *rows) error {
	w := bufio.NewWriter(c.Results)
	for r := range replayed.all(ctx) {
		result, inside := c.place(r, true)
		if !inside || !r.exists() {
			continue
		}
		c.summary.counts[result]++
		line := c.name + "\t" + c.keyText(r) + "\t" + c.valueText(r)
		if result != equal {
			line += "\t(" + outcomes[result].name + ")"
		}
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return cmp.Or(replayed.err, w.Flush())
}
