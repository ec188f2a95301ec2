package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ignoredLoadFirst refuses a deploy that adds LoadFirst to an input that the app has already read, because the option
// would have no effect. A task decides only once which records to load first. An exact rebuild repeats that decision,
// to stay consistent with the stores that aren't rebuilt.
func (c *comparison) ignoredLoadFirst() {
	for _, input := range c.new.Topics {
		if c.addsLoadFirst(input) && c.wasReadInTimeOrder(input.Topic) {
			c.refuse(input.Operator,
				fmt.Sprintf("LoadFirst would have no effect, even in a rebuild, because the app has already read topic %s without it", input.Topic),
				Manual("remove LoadFirst").To("keep the current results", KeepsData), resetOnStart)
		}
	}
}

// addsLoadFirst reports whether the deploy adds LoadFirst to one of the previous program's inputs.
func (c *Change) addsLoadFirst(input manifest.Topic) bool {
	was := c.old.SameTopic(input)
	return input.LoadFirst && was != nil && !was.LoadFirst && !c.isRecreated(input.Topic, manifest.Source)
}

// wasReadInTimeOrder reports whether the app has processed records from an input without loading any of them first. If
// the commits are unknown, it assumes so.
func (c *comparison) wasReadInTimeOrder(topic string) bool {
	if c.history == nil || c.history.Commits == nil {
		return true
	}
	hasBegun := func(commit checkpoint.Commit) bool { return commit.Offset > 0 && commit.Checkpoint.Input.Clock != nil }
	hasLoaded := func(commit checkpoint.Commit) bool { return commit.Checkpoint.Input.LoadedUntil() > 0 }
	commits := c.history.Commits[topic]
	return slices.ContainsFunc(commits, hasBegun) && !slices.ContainsFunc(commits, hasLoaded)
}
