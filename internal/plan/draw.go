package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// DOT returns the plan as a Graphviz graph.
func (p *Physical) DOT() string {
	return "digraph topology {\n  rankdir=LR\n  node [shape=box, style=rounded]\n" + p.draw(&language{
		topic: "%s [label=%s, shape=cylinder]", store: "%s [label=%s, shape=folder]", operator: "%s [label=%s]",
		part: `subgraph cluster_%[1]d { label="sub-topology %[1]d"`, partEnd: "}",
		arrow: "%s -> %s", toStore: "%s -> %s [dir=both, style=dashed]", toDeadLetters: "%s -> %s [style=dotted]",
		text: func(lines ...string) string { return strconv.Quote(strings.Join(lines, "\n")) },
	}) + "}\n"
}

// Mermaid returns the plan as a Mermaid flowchart.
func (p *Physical) Mermaid() string {
	return "flowchart LR\n" + p.draw(&language{
		topic: "%s[(%s)]", store: "%s[[%s]]", operator: "%s[%s]", part: `subgraph s%[1]d["sub-topology %[1]d"]`, partEnd: "end",
		arrow: "%s --> %s", toStore: "%s <-.-> %s", toDeadLetters: "%s -.-> %s", text: mermaidText,
	})
}

var mermaidEscapes = strings.NewReplacer("&", "#amp;", "#", "#35;", `"`, "#quot;", "<", "#lt;", ">", "#gt;")

// mermaidText returns lines as a quoted label, with entities for characters that have a meaning in Mermaid.
func mermaidText(lines ...string) string {
	escaped := make([]string, len(lines))
	for i, line := range lines {
		escaped[i] = mermaidEscapes.Replace(line)
	}
	return `"` + strings.Join(escaped, "<br/>") + `"`
}

// language holds the format strings of a graph language. A node's format takes an id and a label, and an arrow's format
// takes two ids.
type language struct {
	topic, store, operator, part, partEnd, arrow, toStore, toDeadLetters string

	text func(lines ...string) string
}

func (p *Physical) draw(in *language) string {
	var b strings.Builder
	line := func(indent, format string, arguments ...any) {
		b.WriteString(indent + fmt.Sprintf(format, arguments...) + "\n")
	}
	topics := map[string]string{}
	topic := func(t Topic) string {
		name := t.String()
		id, known := topics[name]
		if !known {
			id = fmt.Sprintf("t%d", len(topics))
			topics[name] = id
			line("  ", in.topic, id, in.text(name))
		}
		return id
	}
	for _, s := range p.SubTopologies {
		indexes := map[string]int{}
		for index, o := range slices.Backward(s.Operators) {
			indexes[o.Name] = index
		}
		id := func(operator string) string { return fmt.Sprintf("s%do%d", s.ID, indexes[operator]) }
		line("  ", in.part, s.ID)
		for _, o := range s.Operators {
			text := []string{o.KindLabel, o.Name}
			if o.Detail != "" {
				text = append(text, o.Detail)
			}
			line("    ", in.operator, id(o.Name), in.text(text...))
			for _, input := range o.Inputs {
				line("    ", in.arrow, id(input), id(o.Name))
			}
			if o.Store != "" {
				store := id(o.Name) + "store"
				line("    ", in.store, store, in.text(o.Store))
				line("    ", in.toStore, id(o.Name), store)
			}
		}
		b.WriteString("  " + in.partEnd + "\n")
		for _, source := range s.Sources {
			line("  ", in.arrow, topic(source.Topic), id(source.Operator))
		}
		for _, sink := range s.Sinks {
			arrow := in.arrow
			if sink.DeadLetter {
				arrow = in.toDeadLetters
			}
			line("  ", arrow, id(sink.Operator), topic(sink.Topic))
		}
	}
	return b.String()
}
