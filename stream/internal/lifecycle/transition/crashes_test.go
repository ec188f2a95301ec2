package transition

import (
	"testing"
	"time"
)

func TestCanaryWaitsForCrashedProcesses(t *testing.T) {
	type counts struct{ serving, staying, prepared int }
	for _, test := range []struct {
		name     string
		censuses []counts
		waits    bool
	}{
		{"both old pods crash", []counts{{2, 2, 1}, {0, 0, 1}}, true},
		{"one crashes after the other", []counts{{2, 2, 1}, {1, 1, 1}, {0, 0, 1}}, true},
		{"most of them crash", []counts{{10, 10, 2}, {1, 1, 2}}, true},
		{"the last pod of a rollout crashes", []counts{{2, 2, 1}, {2, 1, 1}, {1, 1, 1}, {0, 0, 1}}, false},
		{"the crashed pods are back", []counts{{2, 2, 1}, {0, 0, 1}, {2, 2, 1}, {2, 2, 3}}, false},
		{"the survivor is stopping", []counts{{3, 3, 1}, {1, 1, 1}, {1, 0, 1}}, false},
		{"the old pods stop during the rebuild", []counts{{2, 2, 0}, {0, 0, 0}}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			const grace = 10 * time.Second
			now := time.Unix(100, 0)
			var c crashes
			for _, n := range test.censuses {
				c.observe(Census{Serving: n.serving, Staying: n.staying, Prepared: n.prepared}, now, grace)
			}
			if c.delayDeploy() != test.waits {
				t.Errorf("the successor waits: %v", c.delayDeploy())
			}
			c.observe(c.last, now.Add(grace+time.Second), grace)
			if c.delayDeploy() {
				t.Error("the successor still waits after the grace")
			}
		})
	}
}
