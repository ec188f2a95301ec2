package cut

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// placeInUnreadInputs gives the serving program a position in the inputs for which it has no current offsets:
//
//   - In its own changelogs, it stands at the end. That includes open transactions, for which the rebuild waits as a
//     restore would, because committed records may lie beyond them.
//   - In a new input, the rebuild follows the end too. But that end keeps moving, so the successor chooses the final targets.
//     A task may have passed them already, in which case the cut is where the task stands. That can still be less than the
//     end that another process has seen, so the rebuild must not take any steps before the cut is final.
//   - In an input that only an earlier rebuild has read, it stands where that rebuild has stopped.
func (p *Position) placeInUnreadInputs(isFinal bool, targets plan.Offsets) {
	for _, topic := range p.pending.ChangelogTopics() {
		p.commits[topic] = commitsAt(p.served.Ends(topic))
	}
	for _, topic := range p.pending.NewInputs {
		limits := readableEnds(p.served.Topics[topic])
		if isFinal {
			clear(limits)
		}
		p.commits[topic] = p.extend(topic, commitsAt(limits), targets)
	}
	preloaded := p.serving.Preloaded()
	for topic := range preloaded {
		for i := range p.commits[topic] {
			commit := &p.commits[topic][i]
			if offset := preloaded.At(topic, int32(i)); offset > commit.Offset {
				*commit = commit.SkipTo(offset)
			}
		}
	}
}

func commitsAt(offsets []int64) (commits []checkpoint.Commit) {
	for _, offset := range offsets {
		commits = append(commits, checkpoint.Commit{Offset: max(0, offset), Checkpoint: checkpoint.Initial()})
	}
	return commits
}

// preloaded returns the rebuild's offsets in the new inputs.
func (p *Position) preloaded() plan.Offsets {
	offsets := plan.Offsets{}
	for _, topic := range p.pending.NewInputs {
		for i, at := range p.rebuilt.Topics[topic] {
			offsets.Set(topic, int32(i), at.Committed)
		}
	}
	return offsets
}
