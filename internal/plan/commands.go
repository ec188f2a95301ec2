package plan

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// CommandsToAwait returns the topics that a sub-topology must wait for before its upstream stages, if it puts commands in order.
// These are the commands topics of the app's entities whose events it reads.
//
// Suppose that a client tells the entity "payments" to pay at 11:50, and that a stream turns the event into a command for
// "orders". After downtime, that event doesn't exist yet, but it must still precede another stream's command from 11:55. An entity
// never waits for its input, so the wait ends even if the commands lead back to that entity.
func (p *Physical) CommandsToAwait(sub int, stages [][]string) (topics []string) {
	sendsCommands := func(s Sink) bool {
		_, isCommands := entityinfo.Commands.Entity(s.Name)
		return isCommands && !s.Internal
	}
	if !slices.ContainsFunc(p.SubTopologies[sub].Sinks, sendsCommands) {
		return nil
	}
	read := slices.Concat(stages...)
	for _, e := range p.Entities {
		if slices.Contains(read, entityinfo.Events.Of(e.Name)) {
			topics = append(topics, entityinfo.Commands.Of(e.Name))
		}
	}
	return topics
}
