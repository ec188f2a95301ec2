package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/logcheck"
)

// The severities of problems are also CSS classes.
const (
	critical = status.Critical
	warning  = status.Warning
	info     = "info"
)

var severities = []string{critical, warning, info}

// problem is something that is wrong, and what to do about it.
type problem struct {
	Severity string `json:"severity"`
	// App is the app that has the problem, unless the page belongs to it. Kind is that of a status.Problem. Both can be "".
	App   string `json:"app,omitempty"`
	Kind  string `json:"kind,omitempty"`
	Title string `json:"title"`
	// Detail is an example, such as the text of an error, or "".
	Detail string `json:"detail,omitempty"`
	// Ending is set if the cause has gone a moment ago.
	Ending bool `json:"ending,omitempty"`
	// Action can contain commands between backquotes.
	Action   string `json:"action"`
	Link     string `json:"link,omitempty"`
	LinkText string `json:"-"`
}

// bySeverity joins lists of problems, the worst first.
func bySeverity(lists ...[]problem) []problem {
	all := append([]problem{}, slices.Concat(lists...)...)
	slices.SortStableFunc(all, func(a, b problem) int {
		return slices.Index(severities, a.Severity) - slices.Index(severities, b.Severity)
	})
	return all
}

const (
	// A disk is a problem from diskWarning percent on.
	diskWarning, diskCritical = 90, 97
	// silentVoter is the time without a message after which a voter is a problem.
	silentVoter = 10 * time.Second
	// A lag is a problem if it is at least minLag, and more than what producers write in lagSpan.
	minLag  = 1000
	lagSpan = 30 * time.Second
	// maxLagging is the number of groups that the overview names.
	maxLagging = 3
)

func (s *snapshot) nodeProblems() (problems []problem) {
	for _, b := range s.brokers {
		report := func(severity, title, action string) {
			problems = append(problems, problem{Severity: severity, Title: fmt.Sprintf("Broker %d %s", b.ID, title), Action: action})
		}
		if strings.HasPrefix(b.State, "down") {
			report(critical, "is down", fmt.Sprintf("Start it again. If it is lost, move its replicas with `leat cluster drain %d`.", b.ID))
		}
		for _, d := range b.Directories {
			if d.Error != "" {
				report(critical, "cannot use "+d.Path, "Read the log of the broker, and repair or replace the disk. "+d.Error)
			}
		}
		truncated := slices.DeleteFunc(slices.Clone(s.truncated[b.ID]), func(t logcheck.Truncated) bool { return s.topics[t.Topic] == nil })
		if len(truncated) > 0 {
			first := truncated[0]
			problems = append(problems, problem{Severity: critical,
				Title:  fmt.Sprintf("Broker %d has kept records that the leaders of %s lacked", b.ID, count(len(truncated), "partition")),
				Detail: fmt.Sprintf("For example partition %d of topic %s. The records were committed, or may have been.", first.Partition, first.Topic),
				Action: fmt.Sprintf("On that broker, run `leat log repair %s` to append them again, or delete the directory to accept the loss.", first.Dir)})
		}
		if used := orZero(b.DiskUsed); used >= diskWarning {
			severity := warning
			if used >= diskCritical {
				severity = critical
			}
			problems = append(problems, problem{Severity: severity, Title: fmt.Sprintf("The disk of broker %d is %d%% full", b.ID, used),
				Action: "Add space, or shorten the retention of large topics with `leat topic alter`.", Link: "/topics?sort=size", LinkText: "Largest topics"})
		}
	}
	for _, m := range orZero(s.quorum).Members {
		if m.Role == "voter" && (m.SinceLastHeard < 0 || m.SinceLastHeard > silentVoter.Milliseconds()) {
			problems = append(problems, problem{Severity: warning, Title: fmt.Sprintf("Voter %d does not answer", m.Node),
				Action: fmt.Sprintf("Start it before another voter fails. If it is lost, run `leat cluster quorum remove %d`.", m.Node)})
		}
	}
	return problems
}

func (s *snapshot) partitionProblems() (problems []problem) {
	offline, under, behind := 0, 0, map[int32]bool{}
	for _, t := range s.topics {
		for _, p := range t.Partitions {
			if p.Leader < 0 {
				offline++
			} else if missing := outOfSync(p); len(missing) > 0 {
				under++
				for _, id := range missing {
					behind[id] = true
				}
			}
		}
	}
	if offline > 0 {
		problems = append(problems, problem{Severity: critical, Title: count(offline, "partition") + " without a leader",
			Action: "Clients can neither read nor write them. Start the brokers that store them. If those are lost, run `leat partition elect --unclean TOPIC PARTITION`.", Link: "/topics?sort=health", LinkText: "Show topics"})
	}
	if under > 0 {
		problems = append(problems, problem{Severity: warning, Title: count(under, "under-replicated partition"),
			Action: "Check the process, the disk and the network of broker " + list(slices.Sorted(maps.Keys(behind))) + ". Stop no other broker until the replicas are in sync.",
			Link:   "/topics?sort=health", LinkText: "Show topics"})
	}
	return problems
}

func outOfSync(p client.PartitionState) (brokers []int32) {
	for _, id := range p.Replicas {
		if !slices.Contains(p.ISR, id) {
			brokers = append(brokers, id)
		}
	}
	return brokers
}

// lagging reports whether a lag is more than the records between two commits of a healthy consumer.
func lagging(lag *int64, written *float64) bool {
	return orZero(lag) >= minLag && float64(*lag) > orZero(written)*lagSpan.Seconds()
}

func (s *snapshot) lagProblems() (problems []problem) {
	groups := slices.DeleteFunc(slices.Clone(s.groups), func(g groupRow) bool { return !g.Lagging || g.App }) // see app.problems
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
