package sim

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/record"
)

// history writes what was committed of an app's topics.
type history struct {
	c    *Cluster
	ends map[topicPartition]int64
}

func (h *history) commit(tp topicPartition, batch record.Batch) {
	batch.SetBaseOffset(h.ends[tp])
	h.ends[tp] = batch.NextOffset()
	h.c.checks.committedBatch(1, tp, batch)
}

// write writes a record, in a transaction of a producer above 0.
func (h *history) write(topic string, producer int64, key string, value []byte) {
	b := record.NewBuilder(record.CodecNone)
	if producer > 0 {
		b.SetProducer(producer, 0, 0)
		b.SetTransactional()
	}
	b.Append(1, []byte(key), value, nil)
	h.commit(topicPartition{topic, 0}, b.Build(nil))
}

func (h *history) end(topic string, producer int64, commit bool) {
	h.commit(topicPartition{topic, 0}, storage.AppendMarker(nil, producer, 0, commit, 0, 1))
}

func number(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// row is a row of a table in a store: its time and its value.
func row(n int64) []byte { return append(number(1), number(n)...) }

// TestCheckerNoticesWrongResults shows the check of stream processors a run that is right, and
// then such runs with one thing more.
func TestCheckerNoticesWrongResults(t *testing.T) {
	app, err := newStreamApp()
	if err != nil {
		t.Fatal(err)
	}
	log := plan.ChangelogTopic(appName, app.rows.Store())
	for name, test := range map[string]struct {
		fault bool
		more  func(h *history)
	}{
		"nothing more": {false, func(*history) {}},
		"an aborted copy": {false, func(h *history) {
			h.write(copyTopic, 9, "a", []byte("red 1"))
			h.end(copyTopic, 9, false)
		}},
		"a copy twice": {true, func(h *history) {
			h.write(copyTopic, 9, "a", []byte("red 2"))
			h.end(copyTopic, 9, true)
		}},
		"a transaction that is open": {true, func(h *history) { h.write(copyTopic, 9, "a", []byte("red 2")) }},
		"an order without a copy":    {true, func(h *history) { h.write(orderTopic, 0, "a", []byte("red 3")) }},
		"a count that goes back": {true, func(h *history) {
			h.write(countTopic, 0, "red", number(1))
			h.write(countTopic, 0, "red", number(2))
		}},
		"a count too high":     {true, func(h *history) { h.write(countTopic, 0, "red", number(3)) }},
		"a changelog too high": {true, func(h *history) { h.write(log, 0, "red", row(3)) }},
	} {
		c := &Cluster{}
		c.s = newScheduler(1, c.fail)
		c.checks = newChecks(c)
		app.watchedGroup = &watchedGroup{checks: newGroupChecks(c, appName)}
		h := &history{c, map[topicPartition]int64{}}
		for n := int64(1); n <= 2; n++ {
			order := []byte(fmt.Sprintf("red %d", n))
			h.write(orderTopic, 0, "a", order)
			h.write(copyTopic, 7, "a", order)
			h.end(copyTopic, 7, true)
			h.write(countTopic, 8, "red", number(n))
			h.end(countTopic, 8, true)
			h.write(log, 8, "red", row(n))
			h.end(log, 8, true)
		}
		test.more(h)
		app.check()
		if (len(c.errs) > 0) != test.fault {
			t.Errorf("%s: taken for a fault: %v, want %v: %q", name, !test.fault, test.fault, c.errs)
		}
	}
}
