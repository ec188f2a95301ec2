package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// An idle topic follows the time of its leaders, so that the results which wait for it are released. But suppose that a new app gets
// today's customers, and a minute later last year's orders. If the empty orders topic had followed the customers, all of last year's
// windows would be closed. So a topic that has no time yet follows only if results are being held, as they can be after a deploy.

// followers applies that rule to the sources of one sub-topology.
type followers struct {
	// witnesses lists the topics whose checkpoints show what is held in that sub-topology or downstream, and outputs the topics that
	// those tasks write. Both are empty if no source follows a leader.
	witnesses, outputs []string
}

func newFollowers(p *plan.Physical, app string, own *plan.SubTopology) (f followers) {
	at := slices.IndexFunc(own.Sources, func(s plan.Source) bool { return s.Follows && len(s.Leaders) > 0 })
	if at < 0 {
		return f
	}
	for id, sub := range p.SubTopologies {
		upstream := slices.Concat(p.Upstream(app, id, func(plan.Source) bool { return true })...)
		if !slices.Contains(upstream, own.Sources[at].FullName(app)) {
			continue
		}
		for _, s := range sub.Sources {
			isOwnInput := id == own.ID && !s.Redrive
			if s.Internal || isOwnInput {
				f.witnesses = append(f.witnesses, s.FullName(app))
			}
		}
		for _, s := range sub.Sinks {
			f.outputs = append(f.outputs, s.FullName(app))
		}
	}
	return f
}

// mayFollow reports whether an idle source that has reached a time by itself may follow its leaders.
func (f followers) mayFollow(reached int64, s *Snapshot) bool {
	return reached > 0 || slices.ContainsFunc(f.witnesses, func(topic string) bool { return slices.ContainsFunc(s.Topics[topic], f.holdsResults) })
}

func (f followers) holdsResults(p Partition) bool {
	isOwed := func(topic string) bool {
		promised, _ := p.Checkpoint.Task.Promises.For(topic)
		return promised.Due != 0
	}
	return len(p.Checkpoint.Work.Holding) > 0 || slices.ContainsFunc(f.outputs, isOwed)
}
