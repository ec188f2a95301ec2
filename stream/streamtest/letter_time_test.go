package streamtest_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestDeadLettersHaveTheTimeOfTheFailure(t *testing.T) {
	in := topology.NewTopic("in", serde.String, serde.String)
	letters := topology.NewTopic("letters", serde.String, serde.Bytes)
	refuse := func(*topology.Record[string, string]) error { return errors.New("refused") }
	top := topology.New(topology.OnError(topology.DeadLetter(letters.Name)))
	s := top.From(in)
	s.PeekRecord(refuse)
	s.Repartition("spread").PeekRecord(refuse)
	s.ToTable("table").Stream().PeekRecord(refuse)
	d := streamtest.New(t, top)
	old := d.Now().AddDate(0, 0, -30)
	d.Input(in).Send("k", "v", old)
	got := d.Output(letters).Read()
	if len(got) != 3 {
		t.Fatalf("%d dead letters, want 3", len(got))
	}
	for _, letter := range got {
		headers := map[string]string{}
		for _, h := range letter.Headers {
			headers[h.Key] = string(h.Value)
		}
		if !letter.Time.Equal(d.Now()) || headers[topology.HeaderTimestamp] != fmt.Sprint(old.UnixMilli()) {
			t.Errorf("a letter has the time %s and the headers %v", letter.Time.Format(time.DateOnly), headers)
		}
	}
}
