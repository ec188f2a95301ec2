package appsim

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
)

// history writes what was committed of an app's topics.
type history struct {
	brokersim.History
	c *cluster
}

func newHistory() *history {
	h := brokersim.NewHistory()
	return &history{h, &cluster{Cluster: h.Cluster, run: &run{}}}
}

// write writes a record, in a transaction of a producer above 0.
func (h *history) write(topic string, producer int64, key string, value []byte) {
	b := record.NewBuilder(record.CodecNone)
	if producer > 0 {
		b.SetProducer(producer, 0, 0)
		b.SetTransactional()
	}
	b.Append(1, []byte(key), value, nil)
	h.Append(brokersim.TopicPartition{Topic: topic, Partition: 0}, b.Build(nil))
}

func (h *history) end(topic string, producer int64, commit bool) {
	h.EndTransaction(brokersim.TopicPartition{Topic: topic, Partition: 0}, producer, commit)
}

func number(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// window is the key of a count of the first window.
func window(colour string) string { return colour + string(number(0)) }

// TestCheckerNoticesWrongResults gives the app checker a correct history, and then variants with one addition each.
func TestCheckerNoticesWrongResults(t *testing.T) {
	also := func(topic, key string, value []byte) func(*history) {
		return func(h *history) { h.write(topic, 0, key, value) }
	}
	for name, test := range map[string]struct {
		violation string
		more      func(h *history)
	}{
		"nothing more": {"", func(*history) {}},
		"an aborted result": {"", func(h *history) {
			h.write(shippedTopic, 9, "a", []byte("red 1"))
			h.end(shippedTopic, 9, false)
		}},
		"an open transaction":         {"open", func(h *history) { h.write(shippedTopic, 9, "a", []byte("red 2")) }},
		"an order shipped twice":      {shippedTopic, also(shippedTopic, "a", []byte("red 2"))},
		"an order without results":    {shippedTopic, also(orderTopic, "b", []byte("red 4"))},
		"a dead letter twice":         {letterTopic, also(letterTopic, "a", []byte("red 50"))},
		"a missing dead letter":       {letterTopic, also(orderTopic, "a", []byte("red 100"))},
		"a pair twice":                {paidTopic, also(paidTopic, "a", []byte("red 1 by blue 3"))},
		"a payment without its pairs": {paidTopic, also(paymentTopic, "a", []byte("blue 4"))},
		"a count too high":            {countTopic, also(countTopic, window("red"), number(3))},
		"a count without orders":      {countTopic, also(countTopic, window("blue"), number(1))},
		"a count that goes back": {countTopic, func(h *history) {
			h.write(countTopic, 0, window("red"), number(1))
			h.write(countTopic, 0, window("red"), number(2))
		}},
		"results in the wrong order": {shippedTopic, func(h *history) {
			for _, n := range []string{"4", "5"} {
				h.write(orderTopic, 0, "b", []byte("red "+n))
			}
			for _, n := range []string{"5", "4"} {
				h.write(shippedTopic, 0, "b", []byte("red "+n))
			}
		}},
	} {
		h := newHistory()
		h.write(orderTopic, 0, "a", []byte("red 50"))
		h.write(letterTopic, 0, "a", []byte("red 50"))
		h.write(paymentTopic, 0, "a", []byte("blue 3"))
		for n := int64(1); n <= 2; n++ {
			order := fmt.Sprintf("red %d", n)
			h.write(orderTopic, 0, "a", []byte(order))
			h.write(shippedTopic, 7, "a", []byte(order))
			h.end(shippedTopic, 7, true)
			h.write(paidTopic, 0, "a", []byte(order+" by blue 3"))
			h.write(countTopic, 8, window("red"), number(n))
			h.end(countTopic, 8, true)
		}
		test.more(h)
		(&shop{streamApp: &streamApp{c: h.c}}).checkOutput()
		if got := strings.Join(h.Violations(), "\n"); (got == "") != (test.violation == "") || !strings.Contains(got, test.violation) {
			t.Errorf("%s: got the violations %q, want one about %q", name, got, test.violation)
		}
	}
}

func TestCheckerComparesStoresWithChangelogs(t *testing.T) {
	spec := state.Spec{Name: "rows"}
	for rows, equal := range map[string]bool{"a=2": true, "a=1": false, "": false, "a=2 b=1": false, "a=2 c=1": false} {
		h := newHistory()
		log := plan.ChangelogTopic(appName, spec)
		h.write(log, 0, "a", []byte("1"))
		h.write(log, 0, "a", []byte("2"))
		h.write(log, 0, "b", []byte("1"))
		h.write(log, 0, "b", nil)
		h.write(log, 7, "c", []byte("1"))
		h.end(log, 7, false)
		var batch state.Batch
		for row := range strings.FieldsSeq(rows) {
			key, value, _ := strings.Cut(row, "=")
			batch.Put([]byte(key), []byte(value))
		}
		store, err := memory.New().Open(t.Context(), "0_0", spec)
		if err == nil {
			err = store.Apply(&batch)
		}
		if err != nil {
			t.Fatal(err)
		}
		(&streamApp{c: h.c}).checkStore(store, spec, plan.TaskID{}, false)
		if (len(h.Violations()) == 0) != equal {
			t.Errorf("a store with the rows %q: got the violations %q", rows, h.Violations())
		}
	}
}

// The operator is at 990 ms, the retention is 60 ms, and the store lacks one row of its changelog.
func TestCheckerMissesOnlyRowsThatAreLive(t *testing.T) {
	for _, test := range []struct {
		kind    state.Kind
		sliding bool
		first   int64 // the time of the first live row
	}{{state.Window, false, 931}, {state.Window, true, 930}, {state.Session, false, 930}} {
		for _, lost := range []int64{test.first - 1, test.first} {
			spec := state.Spec{Name: "rows", Kind: test.kind, Retention: 60 * time.Millisecond}
			row, clockRow := number(lost), number(-1)
			if test.kind == state.Window {
				spec.WindowSize = 30 * time.Millisecond
			} else {
				row, clockRow = append(row, row...), append(clockRow, clockRow...)
			}
			h := newHistory()
			for _, key := range [][]byte{row, clockRow} {
				logged, _ := statekey.ChangelogKey(nil, spec.Kind, key)
				h.write(plan.ChangelogTopic(appName, spec), 0, string(logged), number(990))
			}
			var batch state.Batch
			batch.Put(clockRow, number(990))
			store, err := memory.New().Open(t.Context(), "0_0", spec)
			if err == nil {
				err = store.Apply(&batch)
			}
			if err != nil {
				t.Fatal(err)
			}
			(&streamApp{c: h.c}).checkStore(store, spec, plan.TaskID{}, test.sliding)
			if (len(h.Violations()) > 0) != (lost == test.first) {
				t.Errorf("%+v without the row at %d: got the violations %q", test, lost, h.Violations())
			}
		}
	}
}
