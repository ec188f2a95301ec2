package console

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/status"
)

// The heights of the parts of a box in pixels. The template "graph" draws them.
const boxHeight, stripHeight = 52, 28

// drawing is the picture of a topology.
type drawing struct {
	*Layout
	Boxes  []box
	Arrows []arrow
	// Folded is the number of operators that are a part of an arrow or of an entity.
	Folded int
	// Live is set if the picture has figures, and links to the pages that need a running process.
	Live bool
}

// box is an operator. Strips below its name show its drops and its store.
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
	// Rate and Link are "" for a lookup.
	Rate, Link string
	// steps are the kinds of the operators that are folded into it.
	steps []string
	// Topic is set if it stands for the topic through which an entity gets or passes on records. Up is set if it has a tip at From, and
	// OnlyUp if it has none at To.
	Topic, Up, OnlyUp bool
}

// Steps returns the folded operators for the label, or "".
func (a arrow) Steps() string {
	if text := strings.Join(a.steps, " › "); utf8.RuneCountInString(text) <= 22 {
		return text
	}
	return count(len(a.steps), "operator")
}

// Width returns the width of the label in pixels, and Left its left side relative to its center.
func (a arrow) Width() int { return 64 + 13*utf8.RuneCountInString(a.Steps())/2 }
func (a arrow) Left() int  { return -a.Width() / 2 }

// unnamed reports whether the operator has its default name, such as "orders.map" or "orders.map-2". Branches are numbered.
func (o operatorRow) unnamed() bool {
	return o.KindLabel == "branch" || strings.HasSuffix(o.Name, "."+o.KindLabel) || strings.HasSuffix(strings.TrimRight(o.Name, "0123456789"), "."+o.KindLabel+"-")
}

// step returns what stands for an operator that has no name.
func (o operatorRow) step() string {
	if o.KindLabel == "branch" {
		return "branch " + o.Name[strings.LastIndexByte(o.Name, '.')+1:]
	}
	return o.KindLabel
}

// fold makes operators that need no box a part of the arrows that pass them. These have no name, no state and no problem,
// and only pass the records of one input on. It returns the other operators.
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
			// a hostile graph must not need quadratic memory
			arrows[i].From = before.From
			arrows[i].steps = steps[:min(len(steps), 99)]
		}
		arrows = slices.Delete(arrows, in[0], in[0]+1)
	}
	return kept, arrows
}

// Drawing returns the picture, or nil if the topology is too large for one.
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
	case o.unnamed() && o.Store == "" && o.Topic == "" && !o.Loses(): // a problem names its operator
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

// Icon returns an SVG path in a square of 16 units.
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

// lastRunes shortens a name at its beginning, because default names of operators differ at their ends.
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
