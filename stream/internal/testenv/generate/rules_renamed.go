package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// This file predicts which new steps continue the final results of removed ones.

// predecessor returns the removed step that a new one replaces. For any other step, it returns the step itself.
func (o *oracle) predecessor(id int) int {
	if o.old.has(id) || !o.new.isFinal(id) {
		return id
	}
	replaced := where(except(o.old.all(o.old.isFinal), o.new.all(o.new.has)), func(removed int) bool {
		was, now := o.old.steps[removed], o.new.steps[id]
		hasSameWindows := was.Windows == now.Windows && was.Before == now.Before && was.After == now.After && was.Grace == now.Grace
		remains := func(later int) bool { return o.new.hasStore(later) || o.new.is(later, model.To) }
		readers := where(o.old.downstream(removed), remains)
		hasSameReaders := len(readers) > 0 && len(except(readers, o.new.downstream(id))) == 0
		return was.Op == now.Op && hasSameWindows && hasSameReaders && slices.Equal(o.old.sources(removed), o.new.sources(id))
	})
	if len(replaced) != 1 {
		return id
	}
	return replaced[0]
}

// inherited returns the old step whose history a step must preserve, which is its predecessor unless that is declared as dropped.
func (o *oracle) inherited(id int) int {
	if was := o.predecessor(id); len(o.Next.Dropped[was]) == 0 {
		return was
	}
	return id
}

// hasHeir reports whether a rebuilt step will emit the results that wait in a removed one.
func (o *oracle) hasHeir(removed int) bool {
	return slices.ContainsFunc(o.new.all(o.isRebuilt), func(id int) bool {
		return o.predecessor(id) == removed && !o.maySplitSessions(id)
	})
}

// replacements returns [model.Deploy.Replaces].
func (o *oracle) replacements() map[int]int {
	replaces := map[int]int{}
	for _, id := range o.new.all(o.isRebuilt) {
		if was := o.predecessor(id); was != id {
			replaces[id] = was
		}
	}
	return replaces
}
