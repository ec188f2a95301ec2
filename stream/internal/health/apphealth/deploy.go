package apphealth

import (
	"fmt"

	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// Deploy is the state of a rollout: how many processes have each [status.Role], and how far the handover is.
type Deploy struct {
	Serving    int `json:"serving"`
	Preparing  int `json:"preparing"`
	Prepared   int `json:"prepared"`
	Superseded int `json:"superseded"`
	// Phase is "" before and after the handover.
	Phase transition.Phase `json:"phase,omitempty"`
}

// deploy returns nil unless the app has processes of another version.
func (f *Facts) deploy() *Deploy {
	count := map[status.Role]int{}
	for _, p := range f.Others {
		count[p.Role]++
	}
	if count[status.Leaving] == len(f.Others) {
		return nil
	}
	return &Deploy{
		Serving: len(f.Processes), Preparing: count[status.Preparing], Prepared: count[status.Prepared], Superseded: count[status.Superseded],
		Phase: f.Others[0].Phase,
	}
}

// String describes the state, and says what will happen next.
func (d *Deploy) String() string {
	counts := fmt.Sprintf("%d serving", d.Serving)
	if d.hasCandidates() {
		counts += fmt.Sprintf(", %d prepared, %d preparing", d.Prepared, d.Preparing)
	}
	if d.Superseded > 0 {
		counts += fmt.Sprintf(", %d superseded", d.Superseded)
	}
	return counts + "; " + d.outlook()
}

func (d *Deploy) hasCandidates() bool { return d.Prepared+d.Preparing > 0 }

func (d *Deploy) outlook() string {
	switch {
	case d.Phase == transition.Drain:
		return "the serving version is finishing its records in flight"
	case d.Phase == transition.Hold:
		return "the tasks are paused for the last checks"
	case d.Phase == transition.Sealed:
		return "the tasks are paused until the rebuild ends"
	case d.Serving == 0:
		return "the version that ran last has no process, so another will try to take over"
	case d.hasCandidates():
		return "a waiting version will take over when its own prepared processes outnumber the serving ones"
	}
	return "the handover is complete, and the superseded processes can be stopped"
}
