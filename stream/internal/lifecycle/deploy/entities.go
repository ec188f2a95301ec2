package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// entities compares the entities' message types. It rates every change as safe, because only the stored messages can
// show whether a change is incompatible.
func (c *comparison) entities() {
	for _, now := range c.new.Entities {
		was := findFunc(c.old.Entities, func(was entityinfo.Entity) bool { return was.Name == now.Name })
		if was == nil {
			continue
		}
		if was.Model != now.Model {
			c.add(Safe, now.Name, "", "its Version, its state's fields or its upgrades have changed",
				"each state will be recomputed from its events when it is next used")
		}
		for _, t := range was.Types {
			if text, misreads := now.Change(t); misreads {
				c.add(Safe, now.Name, "", text, "the app will start only if it can read every stored message of this type")
			} else if text != "" {
				c.add(Safe, now.Name, "", text, "")
			}
		}
		for _, t := range now.Types {
			if !slices.ContainsFunc(was.Types, func(old entityinfo.Type) bool { return old.String() == t.String() }) {
				note := ""
				if t.Kind == entityinfo.ReactionKind {
					note = "it begins with the next event, and the new processes will wait until the previous ones have stopped"
				}
				c.add(Safe, now.Name, "", fmt.Sprintf("the %v is new", t), note)
			}
		}
	}
}
