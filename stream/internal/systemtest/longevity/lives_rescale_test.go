package longevity

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/stream"
)

// rescaleWhileRunning rolls out a rescale while input arrives. Some of the new processes are killed, at any point between
// the beginning of the copy and the end of the handover.
func rescaleWhileRunning(l *life) {
	to := l.morePartitions()
	if to == 0 {
		return
	}
	for len(l.processes) > 1 {
		l.retire(l.processes[0])
	}
	old := l.processes[0]
	launch := func(fuse int) *process {
		return l.launch(l.program, l.newDir(), fuse, func(cfg *stream.Config) { cfg.Rescale = to })
	}
	l.whileFlowing(l.recordsOf(l.feed.Next(max(12, 2*l.portion))), false, func() {
		samePlan := l.planUnchanged()
		first := launch(0)
		l.await(first.name+" is prepared, serving or refused", func() bool {
			l.discardLettersFor(first)
			return first.ended() || first.State() == stream.Running || first.Health().WaitsForOthers
		})
		switch {
		case first.ended():
			l.refused(first.err)
			samePlan()
			if !says(first.err, "nothing was changed") {
				l.t.Fatal(first.err)
			}
			return
		case first.State() == stream.Running:
			l.leaveOut("no state is behind a repartition")
			l.retire(first)
			return
		}
		samePlan()
		candidates := []*process{first, launch(l.IntN(2) * (1 + l.IntN(60)))}
		l.await("the new processes have taken over", func() bool {
			for i, p := range candidates {
				l.discardLettersFor(p)
				if p.ended() {
					l.checkCandidateEnded(p)
					candidates[i] = launch(0)
				}
			}
			return !slices.ContainsFunc(candidates, func(p *process) bool { return p.State() != stream.Running })
		})
		l.note("rescale: while the app runs")
		l.partitions = to
		l.retire(old)
		l.processes = append(l.processes, candidates[0])
		l.retire(candidates[1])
	})
}

const waitingLetters = "dead letters wait"

// discardLettersFor follows the advice of a candidate that is waiting because of dead letters.
func (l *life) discardLettersFor(p *process) {
	for _, problem := range p.Health().Problems {
		if strings.Contains(problem.Detail, waitingLetters) {
			l.discardDeadLetters()
		}
	}
}

// checkCandidateEnded fails unless a candidate was killed, or has found a new dead letter at the handover.
func (l *life) checkCandidateEnded(p *process) {
	switch {
	case p.isCut():
		l.kill(p)
	case says(p.err, waitingLetters):
		l.refused(p.err)
	default:
		l.t.Fatalf("%s has ended by itself: %v", p.name, p.err)
	}
}
