package deploy

import (
	"fmt"
	"slices"
)

// A deploy can change the grace of windows. Their operator takes care of itself, see stores.EventClock in package topology. This
// file is for the operators behind it in other tasks.
//
// Say that minutes with a grace of 30 minutes pass a repartition topic, and are added up to hours. At the watermark 13:10, the
// minutes until 12:40 have been written, and the hour from 12:00 is open. To a program without grace, the same watermark means that
// this hour is complete. So a watermark holds only for the graces with which it was computed, and two rules keep it from others:
//
//   - A task commits the checksum of the graces, and a program ignores watermarks that were committed with another one. Its readers wait
//     until each writer has run again, and so has emitted what the shorter grace has closed.
//   - Records in a repartition topic carry times of the same kind. So a shorter grace needs these topics to be empty.

// shorterGraces finds the repartition topics between windows whose grace has become shorter, and later windows.
func (c *comparison) shorterGraces() {
	for _, t := range c.new.Repartitions {
		writer := t.Operator
		if find(c.new.Operators, writer+repartitionSuffix) != nil {
			writer += repartitionSuffix
		}
		shorter := slices.IndexFunc(c.new.Stores, func(now ManifestStore) bool {
			was := find(c.old.Stores, now.Name)
			return was != nil && was.Windows != nil && now.Windows != nil && now.Windows.GraceMS < was.Windows.GraceMS && c.new.leadsTo(now.Operator, writer)
		})
		isLater := func(o ManifestOperator) bool { return o.Windows != nil && c.new.leadsTo(writer, o.Name) }
		if shorter < 0 || find(c.old.Repartitions, t.Topic) == nil || !slices.ContainsFunc(c.new.Operators, isLater) {
			continue
		}
		c.add(Safe, t.Operator, t.Topic,
			fmt.Sprintf("%s: it passes the results of %q, whose grace has become shorter, to other windows", t.internalName(), c.new.Stores[shorter].Operator),
			"these would take the results of the former grace for late, so the app starts only if it was stopped and the topic has no unread records")
		c.found[len(c.found)-1].forgetsWaiting = true
	}
}

// leadsTo reports whether the results of an operator reach another one.
func (m *Manifest) leadsTo(from, to string) bool {
	seen := map[string]bool{}
	for next := []string{to}; len(next) > 0; next = next[1:] {
		if o := find(m.Operators, next[0]); o != nil && !seen[o.Name] {
			if slices.Contains(o.Inputs, from) {
				return true
			}
			seen[o.Name] = true
			next = append(next, o.Inputs...)
		}
	}
	return false
}
