package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// entityBacklogs follows the commands of the app's entities, for the tasks that read their events.
//
// Suppose that a client sends a command at 11:50, while the app is down. The entity's task then restores its stores until 12:10.
// Meanwhile the events topic looks quiet, but it will get an event from 11:50. So a partition of events isn't idle while its
// task has a backlog, and a proof of order begins with the commands. An entity never waits for its input, so these waits end even
// if the events lead back to that entity.
type entityBacklogs struct {
	// commands maps each events topic to its entity's commands topic.
	commands map[string]string
	previous *Snapshot
}

// newEntityBacklogs leaves out the entities that the plan doesn't run, as in a rebuild.
func newEntityBacklogs(p *plan.Physical) entityBacklogs {
	b := entityBacklogs{commands: map[string]string{}, previous: &Snapshot{}}
	for _, e := range p.Entities {
		commands := entityinfo.Commands.Of(e.Name)
		isCommands := func(s plan.Source) bool { return s.Name == commands && !s.Internal && !s.Redrive }
		if slices.ContainsFunc(p.Sources(), isCommands) {
			b.commands[entityinfo.Events.Of(e.Name)] = commands
		}
	}
	return b
}

// commandsFor returns the commands topics of the entities whose events are among some topics.
func (b *entityBacklogs) commandsFor(topics []string) (commands []string) {
	for _, topic := range topics {
		if name, isEvents := b.commands[topic]; isEvents {
			commands = append(commands, name)
		}
	}
	return commands
}

// before returns the stages, preceded by a stage with the commands whose events are among the topics in read.
func (b *entityBacklogs) before(stages [][]string, read []string) [][]string {
	commands := b.commandsFor(read)
	if commands == nil {
		return stages
	}
	return slices.Concat([][]string{commands}, stages)
}

// mayWrite reports whether an entity's task has a backlog that may add events to a partition. A task that keeps up has none, even
// if some commands are always in flight. Otherwise a steady flow of reads would keep the partition from ever being idle.
func (b *entityBacklogs) mayWrite(s *Snapshot, topic string, partition int) bool {
	commands, isEvents := b.commands[topic]
	if !isEvents || partition >= len(s.Topics[commands]) {
		return false
	}
	now := &s.Topics[commands][partition]
	if now.Calling != 0 {
		return true
	}
	if !now.Behind(now.End) {
		return false
	}
	earlier := b.previous.Topics[commands]
	keepsUp := partition < len(earlier) && now.Committed > earlier[partition].Committed && now.Committed >= earlier[partition].End
	return !keepsUp
}
