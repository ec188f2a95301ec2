package topology_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A growing result is reported with its key before it becomes too large. Then the policy applies to
// the record that makes it too large.
func TestResultThatGrowsTooLarge(t *testing.T) {
	top := topology.New(topology.OnError(topology.Skip()))
	n := top.From(strings2("in")).GroupByKey().Reduce("all", func(a, b string) string { return a + b })
	n.To(topology.NewTopic("out", serde.String, serde.String))
	d := newDriver(t, top)
	d.rowLimit = 10_000
	chunk := strings.Repeat("x", 3000)
	d.send("in", rec("small", "s", 1), rec("large", chunk, 2), rec("large", chunk, 3))
	d.commit()
	if len(d.warnings) != 1 || !strings.Contains(d.warnings[0], `all: the result of key "large" has 6008 bytes`) {
		t.Errorf("warnings: %q", d.warnings)
	}
	d.send("in", rec("large", chunk, 4), rec("large", chunk, 5), rec("small", "s", 6))
	err := d.tasks[0].processor.Flush()
	var failed *plan.OperatorError
	if !errors.Is(err, plan.ErrUnattributed) || !errors.As(err, &failed) || failed.Operator != "all" || failed.Key != `"large"` {
		t.Fatalf("err = %v", err)
	}
	d.isolating = true
	d.output = nil
	d.dropped = nil
	d.restart()
	d.send("in", rec("large", chunk, 4), rec("large", chunk, 5), rec("small", "s", 6))
	d.commit()
	if len(d.dropped) != 1 || !strings.HasPrefix(d.dropped[0], "dropped by all: error: the result has 12008 bytes, but its changelog accepts 10000") {
		t.Errorf("dropped: %q", d.dropped)
	}
	if len(d.output) != 2 || !strings.Contains(d.output[0], "large="+strings.Repeat("x", 9000)+" ") || !strings.Contains(d.output[1], "small=ss") {
		t.Errorf("%d results, the first has %d bytes", len(d.output), len(d.output[0]))
	}
}
