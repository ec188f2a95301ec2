package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// The severities of problems are also CSS classes.
const (
	critical  = status.Critical
	warning   = status.Warning
	unchecked = "unknown"
	hint      = status.Hint
	info      = "info"
)

var severities = []string{critical, warning, unchecked, hint, info}

// problem is something that is wrong, and what to do about it.
type problem struct {
	Severity string `json:"severity"`
	// App names the affected app, and is omitted on that app's own pages. Kind and Subject are copied from a
	// status.Problem. All three are optional.
	App     string `json:"app,omitempty"`
	Kind    string `json:"kind,omitempty"`
	Subject string `json:"subject,omitempty"`
	Title   string `json:"title"`
	// Detail is an example, such as the text of an error, or "".
	Detail string `json:"detail,omitempty"`
	// Stack is the stack trace of a function that hangs, or "".
	Stack string `json:"stack,omitempty"`
	// Ending is set if the cause has recently gone away.
	Ending bool `json:"ending,omitempty"`
	// Action can contain commands between backquotes.
	Action   string `json:"action"`
	Link     string `json:"link,omitempty"`
	LinkText string `json:"-"`
}

// bySeverity merges lists of problems, most severe first.
func bySeverity(lists ...[]problem) []problem {
	all := append([]problem{}, slices.Concat(lists...)...)
	slices.SortStableFunc(all, func(a, b problem) int {
		return slices.Index(severities, a.Severity) - slices.Index(severities, b.Severity)
	})
	return all
}

const (
	// Lag counts as a problem if it is at least minLag records and exceeds lagSpan's worth of writes.
	minLag  = 1000
	lagSpan = 30 * time.Second
	// maxLagging is the number of lagging groups that the overview lists by name.
	maxLagging = 3
)

// clusterProblems returns the problems that `leat cluster brokers` also shows, with links.
func clusterProblems(cluster *inspect.Cluster) (problems []problem) {
	for _, found := range cluster.Problems() {
		p := problem{Severity: found.Severity, Title: found.Title, Detail: found.Detail, Action: found.Action}
		switch found.Cause {
		case inspect.DiskSpace:
			p.Link = "/topics?sort=size"
			p.LinkText = "Largest topics"
		case inspect.Replication:
			p.Link = "/topics?sort=health"
			p.LinkText = "Show topics"
		}
		problems = append(problems, p)
	}
	return problems
}

// lagging reports whether lag is too large to be explained by a healthy consumer's commit interval.
func lagging(lag *int64, written *float64) bool {
	return orZero(lag) >= minLag && float64(*lag) > orZero(written)*lagSpan.Seconds()
}

func (s *snapshot) lagProblems() (problems []problem) {
	groups := slices.DeleteFunc(slices.Clone(s.groups), func(g groupRow) bool { return !g.Lagging || g.App }) // skip apps, which report their own lag
	slices.SortStableFunc(groups, func(a, b groupRow) int { return cmp.Compare(*b.Lag, *a.Lag) })
	for i, g := range groups {
		if i == maxLagging {
			return append(problems, problem{Severity: warning, Title: count(len(groups)-i, "more lagging group"),
				Action: "Look for a topic that they share.", Link: "/groups?sort=lag", LinkText: "Show groups"})
		}
		action := "Check which partitions are behind, and which members read them."
		if g.State == "Empty" {
			action = "It has no members. Start its consumers, or delete the group if it is no longer used."
		}
		problems = append(problems, problem{Severity: warning, Title: fmt.Sprintf("Group %s is %s behind", g.Name, count(g.Lag, "record")),
			Action: action, Link: link("groups", g.Name), LinkText: "Find out why"})
	}
	return problems
}
