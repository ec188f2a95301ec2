package plan

import (
	"fmt"
	"strings"
)

// Describe returns the plan as text. topology.Plan.Describe documents the format.
func (p *Physical) Describe() string {
	var b strings.Builder
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		if i > 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "sub-topology %d: reads %s", s.ID, list(s.Sources, func(t Source) string { return t.String() }))
		if len(s.Sinks) > 0 {
			fmt.Fprintf(&b, "; writes %s", list(s.Sinks, func(t Sink) string { return t.String() }))
		}
		for _, group := range s.Copartitioned {
			fmt.Fprintf(&b, "; co-partitioned %s", list(group, func(i int) string { return s.Sources[i].Name }))
		}
		b.WriteByte('\n')
		kinds, names := 0, 0
		for _, o := range s.Operators {
			kinds, names = max(kinds, len(o.indented())), max(names, len(o.Name))
		}
		for _, o := range s.Operators {
			line := fmt.Sprintf("  %-*s  %-*s  %s", kinds, o.indented(), names, o.Name, o.facts())
			b.WriteString(strings.TrimRight(line, " ") + "\n")
		}
	}
	for i, topic := range p.Globals {
		if i == 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "global table of %s\n", topic)
	}
	if len(p.Exceptions) > 0 {
		fmt.Fprintf(&b, "\ntwo runs over the same input can differ only by\n  %s\n", strings.Join(p.Exceptions, "\n  "))
	}
	return b.String()
}

// indented returns the kind of the operator, indented unless it is the first of its chain.
func (o *Operator) indented() string {
	if o.Chain != o.Name {
		return "  " + o.KindLabel
	}
	return o.KindLabel
}

// facts returns the text that follows the operator's name in a description.
func (o *Operator) facts() string {
	var facts []string
	if len(o.Inputs) > 0 {
		facts = append(facts, "<- "+strings.Join(o.Inputs, ", "))
	}
	if o.Topic != "" {
		facts = append(facts, "topic "+o.Topic)
	}
	if o.Store != "" {
		facts = append(facts, "store "+o.Store)
	}
	if o.Detail != "" {
		facts = append(facts, o.Detail)
	}
	return strings.Join(facts, "; ")
}

// String returns the name, with a note if the topic is internal.
func (t Topic) String() string {
	switch {
	case t.Internal && t.Partitions > 0:
		return fmt.Sprintf("%s (repartition, %d partitions)", t.Name, t.Partitions)
	case t.Internal:
		return t.Name + " (repartition)"
	}
	return t.Name
}

func list[T any](items []T, text func(T) string) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = text(item)
	}
	return strings.Join(texts, ", ")
}
