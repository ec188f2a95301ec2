package console

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// The heights, in pixels, of an operator's box and of each strip below it. They must match the "graph" template.
const boxHeight, stripHeight = 52, 28

// drawing is a topology diagram.
type drawing struct {
	*Layout
	Boxes  []box
	Arrows []arrow
	// Folded is the number of operators that were collapsed into an arrow or an entity's box.
	Folded int
	// Live is set if a process is responding, so the diagram can show statistics and link to detail pages.
	Live bool
}

// box is an operator in the diagram. Strips below the name show the operator's dropped records and its store.
type box struct {
	operatorRow
	Point
	Height, StoreY int
	Title          string
	Stored         *storeRow
	// Entity is set if the box stands for all operators of an entity.
	Entity *entityRow
}

type arrow struct {
	status.Edge
	Route
	// Rate is the arrow's throughput label, and Link is the URL it opens. Both are empty if the arrow represents a table
	// lookup, since no records flow along it.
	Rate, Link string
	// steps lists the kinds of the operators folded into this arrow.
	steps []string
	// Topic is set if the arrow represents a topic that an entity reads or writes. Up adds an arrowhead at the From end,
	// and OnlyUp removes the arrowhead at the To end.
	Topic, Up, OnlyUp bool
}

// Steps returns the label text for the operators folded into the arrow, or "" if there are none.
func (a arrow) Steps() string {
	if text := strings.Join(a.steps, " › "); utf8.RuneCountInString(text) <= 22 {
		return text
	}
	return count(len(a.steps), "operator")
}

// Width returns the label's width in pixels. Left returns the offset from the label's center to its left edge.
func (a arrow) Width() int { return 64 + 13*utf8.RuneCountInString(a.Steps())/2 }
func (a arrow) Left() int  { return -a.Width() / 2 }

// unnamed reports whether the operator has a generated name, such as "orders.map" or "orders.map-2". This is always
// true for the branches of a split.
func (o operatorRow) unnamed() bool {
	return o.KindLabel == "branch" || strings.HasSuffix(o.Name, "."+o.KindLabel) || strings.HasSuffix(strings.TrimRight(o.Name, "0123456789"), "."+o.KindLabel+"-")
}

// step returns the label for an unnamed operator.
func (o operatorRow) step() string {
	if o.KindLabel == "branch" {
		return "branch " + o.Name[strings.LastIndexByte(o.Name, '.')+1:]
	}
	return o.KindLabel
}

// fold collapses uninteresting operators into the arrows that pass through them, and returns the remaining operators
// and arrows. An operator is folded if it is unnamed and stateless, has a single input, and hasn't lost any records.
func fold(operators []operatorRow, arrows []arrow) ([]operatorRow, []arrow) {
	var kept []operatorRow
	for _, o := range operators {
		var in, out []int
		passes := true
		for i, a := range arrows {
			if a.To == o.Name {
				in = append(in, i)
				passes = passes && a.Carries != ""
			} else if a.From == o.Name {
				out = append(out, i)
				passes = passes && a.Carries != a.To && a.Carries != ""
			}
		}
		if !passes || len(in) != 1 || len(out) == 0 || !o.unnamed() || o.Store != "" || o.Topic != "" || o.Role == prop.Repartition || o.Loses() {
			kept = append(kept, o)
			continue
		}
		before := arrows[in[0]]
		for _, i := range out {
			steps := slices.Concat(before.steps, []string{o.step()}, arrows[i].steps)
			// Cap the steps, so that a malicious graph can't use quadratic memory.
			arrows[i].From = before.From
			arrows[i].steps = steps[:min(len(steps), 99)]
		}
		arrows = slices.Delete(arrows, in[0], in[0]+1)
	}
	return kept, arrows
}

// Drawing returns the diagram, or nil if the topology is too large to draw.
func (d topologyData) Drawing() *drawing {
	out := &drawing{Live: !d.FromPlan}
	byName := map[string]operatorRow{}
	for _, o := range d.Operators {
		byName[o.Name] = o
	}
	for _, e := range d.Edges {
		a := arrow{Edge: e}
		if o, flows := byName[e.Carries]; flows {
			a.Rate = shortRate(o.OutRate)
			a.Link = o.Link
		}
		out.Arrows = append(out.Arrows, a)
	}
	operators := d.Operators
	if !d.Unfolded {
		operators, out.Arrows = fold(d.joinEntities(byName, out.Arrows))
	}
	out.Folded = len(d.Operators) - len(operators)
	var heights []int
	var edges []layoutEdge
	index := map[string]int{}
	for i, o := range operators {
		b := d.boxOf(o)
		out.Boxes = append(out.Boxes, b)
		heights = append(heights, b.Height)
		index[o.Name] = i
	}
	for _, a := range out.Arrows {
		edges = append(edges, layoutEdge{From: index[a.From], To: index[a.To], LabelWidth: a.Width()})
	}
	out.Layout = newLayout(heights, edges)
	if out.Layout == nil {
		return nil
	}
	for i := range out.Boxes {
		out.Boxes[i].Point = out.Nodes[i]
	}
	for i := range out.Arrows {
		out.Arrows[i].Route = out.Routes[i]
	}
	return out
}

func (d topologyData) boxOf(o operatorRow) box {
	b := box{operatorRow: o, Height: boxHeight, Title: o.Name}
	switch {
	case o.Role == prop.Sink && strings.HasSuffix(o.Name, ".to."+o.Topic):
		b.Title = o.Topic
	case o.Role == prop.Repartition:
		b.Title = strings.TrimSuffix(o.Name, ".repartition")
	case o.unnamed() && o.Store == "" && o.Topic == "" && !o.Loses(): // if it loses records, keep the name that problems refer to
		b.Title = o.step()
	}
	b.Title = lastRunes(b.Title, 25)
	if o.Loses() {
		b.Height += stripHeight
	}
	if at := slices.IndexFunc(d.Stores, func(s storeRow) bool { return s.Name == o.Store }); at >= 0 {
		b.Stored = &d.Stores[at]
		b.StoreY = b.Height
		b.Height += stripHeight
	} else if at := slices.IndexFunc(d.Entities, func(e entityRow) bool { return e.Link == o.Link }); at >= 0 {
		b.Entity = &d.Entities[at]
		b.StoreY = b.Height
		b.Height += stripHeight
	}
	return b
}

// Icon returns an SVG path for a 16x16 viewBox.
func (b box) Icon() string {
	switch {
	case b.Entity != nil:
		return "M8 1.5l5.5 3.2v6.6L8 14.5l-5.5-3.2V4.7zM2.5 4.7L8 8l5.5-3.3M8 8v6.5"
	case b.Role == prop.Repartition:
		return "M2 4h2c4 0 3 8 7 8h3M2 12h2c4 0 3-8 7-8h3M12 2l2 2-2 2M12 10l2 2-2 2"
	case b.Topic != "":
		return "M2 4h12M2 8h12M2 12h7"
	case b.KindLabel == "filter":
		return "M2 3h12l-4.5 5.5v5l-3-1.5v-3.5z"
	case strings.Contains(b.KindLabel, "join") || b.KindLabel == "merge":
		return "M3 2c0 5 5 3 5 8v4M13 2c0 5-5 3-5 8"
	case b.KindLabel == "split":
		return "M3 14c0-5 5-3 5-8V2M13 14c0-5-5-3-5-8"
	case b.Store != "":
		return "M2 3h12v10H2zM2 6.5h12M6.5 6.5V13"
	}
	return "M8 2.5v11M4 9.5l4 4 4-4"
}

// lastRunes shortens a name to at most its last n runes. It keeps the end because that is where default operator
// names differ.
func lastRunes(name string, n int) string {
	if runes := []rune(name); len(runes) > n {
		end := string(runes[len(runes)-n:])
		return "…" + end[strings.IndexByte(end, '.')+1:]
	}
	return name
}

// shortRate formats a rate for the label of an edge.
func shortRate(perSecond float64) string {
	switch {
	case perSecond >= 999_500:
		return rate(perSecond/1e6) + "M/s"
	case perSecond >= 10_000:
		return fmt.Sprintf("%.0fk/s", perSecond/1e3)
	}
	return rate(perSecond) + "/s"
}
