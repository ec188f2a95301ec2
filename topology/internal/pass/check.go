package pass

import (
	"cmp"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// checkNames reports names that are not valid or not unique.
func checkNames(g *graph.Graph) []Problem {
	var problems []Problem
	first := map[string]*graph.Node{}
	for _, n := range g.Order() {
		if n.Durable {
			if complaint := nameComplaint(n.Name, state.MaxNameLength); complaint != "" {
				problems = append(problems, At(n, fmt.Sprintf("the name of this %s %s", n.Kind, complaint)))
			}
		}
		if other, taken := first[n.Name]; taken {
			problems = append(problems, At(n,
				fmt.Sprintf("the %s at %s has the same name: give each operator its own", other.Kind, other.Site)))
			continue
		}
		first[n.Name] = n
	}
	return append(problems, checkFormerNames(g, first)...)
}

// checkFormerNames validates the names passed to Formerly. Such a name must not be used by another operator, because
// both operators would write the same topics. byName indexes the nodes by their current names.
func checkFormerNames(g *graph.Graph, byName map[string]*graph.Node) []Problem {
	var problems []Problem
	type claim struct {
		name    string
		isStore bool // a store and a topic may have the same name
	}
	claimed := map[claim]*graph.Node{}
	for _, n := range g.Order() {
		if n.Formerly == "" {
			continue
		}
		other := byName[n.Formerly]
		if other == nil || (!other.Durable && other.Store == nil) { // an operator without a store or topic is no conflict
			c := claim{n.Formerly, n.Store != nil}
			other = claimed[c]
			claimed[c] = cmp.Or(other, n)
		}
		switch complaint := nameComplaint(n.Formerly, state.MaxNameLength); {
		case complaint != "":
			problems = append(problems, At(n, fmt.Sprintf("the former name of this %s %s", n.Kind, complaint)))
		case other == n:
			problems = append(problems, At(n, fmt.Sprintf("Formerly(%q) is its current name: remove the option", n.Formerly)))
		case other != nil:
			problems = append(problems, At(n, fmt.Sprintf(
				"Formerly(%q) is also the name of the %s %q: only one operator can use the store or topic", n.Formerly, other.Kind, other.Name)))
		}
	}
	return problems
}

// nameComplaint returns what is wrong with a name that is part of a topic name, or "".
func nameComplaint(name string, limit int) string {
	switch {
	case name == "":
		return "is empty: choose one, because it names the store or topic of the operator"
	case name == "." || name == "..":
		return "names a directory of the file system: choose another"
	case len(name) > limit:
		return fmt.Sprintf("has %d bytes: shorten it to %d", len(name), limit)
	}
	for _, r := range name {
		if !plan.ValidName(string(r)) {
			return fmt.Sprintf("has a %q: use letters, digits, '.', '_' and '-'", r)
		}
	}
	return ""
}

// checkTopics reports invalid topic names, topics that are read twice, and dead-letter topics that are read.
func checkTopics(g *graph.Graph) []Problem {
	var problems []Problem
	readBy := map[string]string{}
	for _, n := range g.Order() {
		if n.Role != prop.Source && n.Role != prop.Sink {
			continue
		}
		if complaint := nameComplaint(n.Topic, plan.MaxTopicLength); complaint != "" {
			problems = append(problems, At(n, fmt.Sprintf("the topic's name %s", complaint)))
		}
		if n.Role != prop.Source {
			continue
		}
		if other, taken := readBy[n.Topic]; taken {
			problems = append(problems, At(n,
				fmt.Sprintf("topic %q is read by %q already: read it once and use the stream twice", n.Topic, other)))
			continue
		}
		readBy[n.Topic] = n.Name
	}
	for _, n := range g.Order() {
		for _, topic := range n.DeadLetters() {
			if complaint := nameComplaint(topic, plan.MaxTopicLength); complaint != "" {
				problems = append(problems, At(n, fmt.Sprintf("the dead-letter topic's name %s", complaint)))
			}
			if source, taken := readBy[topic]; taken {
				problems = append(problems, At(n,
					fmt.Sprintf("its dead letters go to topic %q, which %q reads: they would be processed again and again; choose another topic", topic, source)))
			}
		}
	}
	problems = append(problems, checkPermanentTopics(g)...)
	if len(readBy) == 0 {
		problems = append(problems, Problem{Message: "the topology reads no topic: begin with From"})
	}
	return problems
}

// checkPermanentTopics reports changelogs of permanent stores that have an invalid name or a second writer.
func checkPermanentTopics(g *graph.Graph) (problems []Problem) {
	writers := map[string][]*graph.Node{}
	for _, n := range g.Nodes {
		if n.Role == prop.Sink {
			writers[n.Topic] = append(writers[n.Topic], n)
		} else if n.Store != nil {
			writers[n.Store.Topic] = append(writers[n.Store.Topic], n)
		}
	}
	for _, n := range g.Nodes {
		if n.Store == nil || n.Store.Topic == "" {
			continue
		}
		if complaint := nameComplaint(n.Store.Topic, plan.MaxTopicLength); complaint != "" {
			problems = append(problems, At(n, "the name of its permanent topic "+complaint))
		}
		for _, other := range writers[n.Store.Topic] {
			if other.Role == prop.Sink || other.ID > n.ID {
				problems = append(problems, At(other,
					fmt.Sprintf("it writes topic %q, which only the store %q may write: choose another topic", n.Store.Topic, n.Name)))
			}
		}
	}
	return problems
}
