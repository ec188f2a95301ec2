package longevity

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/generate"
)

// This file contains what resets and restores have in common.

var repeatedCalls = regexp.MustCompile(`operator "([^"]+)" will repeat its calls`)

// acceptsCalls follows the advice if a command was refused because it would repeat calls, and reports whether it was.
func (l *life) acceptsCalls(err error) bool {
	if !says(err, "will repeat its calls") {
		return false
	}
	l.refused(err)
	for _, match := range repeatedCalls.FindAllStringSubmatch(err.Error(), -1) {
		l.settings.AcceptDuplicatesIn = append(l.settings.AcceptDuplicatesIn, match[1])
	}
	return true
}

// keyedTables returns what the stopped app has written to the keyed outputs of its tables.
func (l *life) keyedTables() map[int][]generate.Stored {
	written := l.allStored()
	maps.DeleteFunc(written, func(id int, _ []generate.Stored) bool { return !l.program.HasKeyedTable(id) })
	return written
}

// awaitConvergence waits until the rows from before a reset or a restore make no difference to the keyed outputs. The results that
// count are compared with the model later.
func (l *life) awaitConvergence(before map[int][]generate.Stored) {
	maps.DeleteFunc(before, func(id int, _ []generate.Stored) bool { return !l.program.HasKeyedTable(id) })
	if len(before) == 0 {
		return
	}
	l.note("keyed outputs converge")
	l.settle()
	for id, earlier := range before {
		l.await(l.topic(id)+" has lost its outdated rows", func() bool {
			counted := l.stored(id)
			got := latestRows(slices.Concat(earlier, counted[len(l.past[id]):]))
			l.differs = fmt.Errorf("it has %q, want %q", got, latestRows(counted))
			return maps.Equal(got, latestRows(counted))
		})
	}
}

func latestRows(records []generate.Stored) map[string]string {
	rows := map[string]string{}
	for _, r := range records {
		rows[string(r.Key)] = string(r.Value)
		if r.Value == nil {
			delete(rows, string(r.Key))
		}
	}
	return rows
}
