package symptom

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

func TestOnlyASteadyOperatorCanStop(t *testing.T) {
	const minute, hour = 60, 3600
	for _, c := range []struct {
		name string
		// The filter gets ten records a second, and passes them between these seconds.
		from, to int
		reported time.Duration
	}{
		{"a short burst at the start", 0, 2 * minute, 0},
		{"a long incident after a calm day", 24 * hour, 25 * hour, 0},
		{"steady for ten minutes", 0, 10 * minute, 2 * time.Hour},
		{"steady for half a day", 0, 12 * hour, 24 * time.Hour},
	} {
		p := NewPassage(&plan.Physical{}, &plan.Operator{Properties: prop.Properties{Role: prop.Step, Emits: prop.Subset, State: prop.Stateless}}, DefaultPatience)
		var reported time.Duration
		for s := range 72 * hour {
			if ended, _ := p.Observe(time.Unix(int64(s), 0), Flow{In: 10, Out: map[bool]uint64{true: 10}[s >= c.from && s < c.to]}, Change{}); ended > 0 {
				reported += time.Second
			}
		}
		if reported.Round(10*time.Minute) != c.reported {
			t.Errorf("%s: it is reported for %v", c.name, reported)
		}
	}
}
