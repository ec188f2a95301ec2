package topology_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology"
)

// Provisional results equal the final ones if no more records come, and do not replace them.
func TestEmitOpen(t *testing.T) {
	for name, build := range clocks() {
		if !strings.Contains(name, "closing") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			top := topology.New()
			build(top)
			d := newDriver(t, top)
			d.send("in", rec("a", "1", 103), rec("b", "1", 103), rec("a", "2", 103))
			d.commit()
			d.restart()
			stores := map[string]*fakeStore{}
			for name, s := range d.tasks[0].stores {
				stores[name] = &fakeStore{keys: slices.Clone(s.keys), values: maps.Clone(s.values)}
			}
			if err := d.tasks[0].processor.EmitOpen(); err != nil || len(d.output) < 2 {
				t.Fatalf("output %q, error %v", d.output, err)
			}
			provisional := slices.Clone(d.output)
			d.output = nil
			d.tasks[0].stores = stores
			d.restart()
			d.send("in", rec("z", "1", 1000))
			d.commit()
			d.expect(provisional...)
		})
	}
}
