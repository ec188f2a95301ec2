package longevity

import (
	"slices"

	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/testenv/generate"
)

// changeUnderLoad edits the program without a fence, and often rolls the edit back at once. Input keeps arriving, the
// partitions stand at different times, and the old processes can be killed with records in flight.
func changeUnderLoad(l *life) {
	if !l.canEdit() {
		return
	}
	if l.canFail() {
		l.leaveOut("a dead letter could arrive during the deploy")
		return
	}
	l.produce(l.feed.Ties())
	facts := l.facts()
	for range 30 {
		if p := l.proposeEdits(facts, generate.Edits...); l.fitsUnderLoad(p, facts) {
			l.deployUnderLoad(p)
			l.rollBackUnderLoad()
			return
		}
	}
	l.leaveOut("the results of each edit depend on the moment of the cutover")
}

func (l *life) rollBackUnderLoad() {
	if l.oneIn(3) {
		return
	}
	l.produce(l.feed.Ties())
	facts := l.facts()
	if p := l.proposeRollback(facts); l.fitsUnderLoad(p, facts) {
		l.deployUnderLoad(p)
	}
}

func (l *life) fitsUnderLoad(p *proposal, facts generate.Facts) bool {
	if p == nil || len(p.Refusals) > 0 || len(p.Actions) == 0 || canFail(p.Next) {
		return false
	}
	return l.program.MayCutOverAnywhere(p.Next, facts)
}

// deployUnderLoad doesn't check the plan. The model assumes that the app has read all input, but a new store needs no
// rebuild if its input is still unread.
func (l *life) deployUnderLoad(p *proposal) {
	l.introduce(p)
	l.createTopics()
	l.mixed = true
	l.note("cutover: an edit under load")
	l.must(l.deploy(p.Next))
	if slices.ContainsFunc(l.manifest().Repartitions, func(t deploy.ManifestTopic) bool { return len(t.InFlight) > 0 }) {
		l.note("cutover: with records in flight")
	}
}
