package console

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestAdviceNeedsABusyAppThatMostlyDecodes(t *testing.T) {
	for _, c := range []struct {
		processes       int
		decoding, other float64
		advised         bool
	}{{1, 0.6, 0.2, true}, {1, 0.06, 0.02, false}, {1, 0.3, 0.5, false}, {4, 0.6, 0.2, false}, {0, 0, 0, false}} {
		a := &app{graph: status.Graph{Operators: []status.Operator{{Name: "in", Busy: c.decoding, DecodingJSON: c.decoding}, {Name: "f", Busy: c.other}}}}
		for range c.processes {
			a.processes = append(a.processes, processRow{status: &status.Status{}})
		}
		if got := a.advice(); (got != nil) != c.advised {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// heavy takes long to decode on any machine.
type heavy struct{ N int }

func (*heavy) UnmarshalJSON([]byte) error {
	time.Sleep(time.Millisecond)
	return nil
}

func TestAppThatMostlyDecodes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	top := topology.New()
	f.topic("clicks", 1)
	f.produce("clicks", 100_000, func(int) (int, record.Record) { return 0, record.Record{Key: []byte("k"), Value: []byte("{}")} })
	top.From(topology.NewTopic("clicks", serde.String, serde.JSON[heavy]())).ToTable("last-click")
	f.run("clicking", top)
	if page := f.until("/apps/clicking", "Decoding JSON takes"); !strings.Contains(page, "fastjson.Serde") || !strings.Contains(page, "records of clicks") {
		t.Errorf("the advice lacks the remedy or the topic: %s", page)
	}
}
