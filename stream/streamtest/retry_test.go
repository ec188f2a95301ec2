package streamtest_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// One function always fails for one record, and another one, behind a store, always fails for one key. Each policy must
// end, and the other keys must get their counts.
func TestBothRetriesEnd(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.String)
	out := topology.NewTopic("out", serde.String, serde.Int64)
	retry := topology.OnError(topology.Retry(3, 10*time.Millisecond).Then(topology.Skip()))
	var recordFailures, keyFailures int
	top := topology.New()
	records := top.From(in).PeekRecord(func(r *topology.Record[string, string]) error {
		if r.Value == "75" {
			recordFailures++
			return errors.New("bad record")
		}
		return nil
	}, retry)
	counts := records.GroupByKey().Count("n")
	counts.Stream().PeekRecord(func(r *topology.Record[string, int64]) error {
		if r.Key == "k3" {
			keyFailures++
			return errors.New("bad key")
		}
		return nil
	}, retry).To(out)

	d := streamtest.New(t, top, streamtest.ManualCommit())
	input := d.Input(in)
	for i := range 100 {
		input.Send(fmt.Sprintf("k%d", i%10), strconv.Itoa(i), d.Now())
	}
	for range 30 {
		d.Advance(time.Second)
		d.Commit()
	}
	got := map[string]int64{}
	for _, r := range d.Output(out).Read() {
		got[r.Key] = r.Value
	}
	if recordFailures != 3 || keyFailures < 10 || keyFailures > 30 {
		t.Errorf("the record failed %d times and the key %d times", recordFailures, keyFailures)
	}
	if got["k0"] != 10 || got["k9"] != 10 {
		t.Errorf("after 30 seconds the counts are %v, want 10 for k0 and k9", got)
	}
}
