package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/status"
	"github.com/leatlog/leat/internal/tool/console/layered"
)

type topologyData struct {
	appRow
	Operators []operatorRow `json:"operators"`
	Edges     []status.Edge `json:"edges"`
	Sources   []sourceRow   `json:"sources"`
	Stores    []storeRow    `json:"stores"`
}

type sourceRow struct{ status.Source }

// Age returns how far the watermark is from the clock.
func (s sourceRow) Age() string {
	switch age := time.Since(s.Watermark); {
	case s.Watermark.IsZero():
		return unknown
	case age < 0:
		return "in " + duration(-age)
	default:
		return duration(age) + " ago"
	}
}

type storeRow struct {
	status.Store
	Link string `json:"-"`
}

// HitRate returns the share of the reads that the cache has answered.
func (s storeRow) HitRate() string {
	if s.CacheHits+s.CacheMisses <= 0 {
		return unknown
	}
	return percent(float64(s.CacheHits) / float64(s.CacheHits+s.CacheMisses))
}

// percent formats a share from 0 to 1.
func percent(share float64) string {
	if share > 0 && share < 0.001 {
		return "<0.1%"
	}
	return rate(100*share) + "%"
}

func topologyPage(ctx context.Context, r *request) (any, error) {
	a, err := r.app(ctx)
	if err != nil {
		return nil, err
	}
	d := topologyData{a.row(), a.operators(), append([]status.Edge{}, a.graph.Edges...), []sourceRow{}, []storeRow{}}
	d.Problems = bySeverity(d.Problems, a.gaps())
	for _, s := range a.graph.Sources {
		d.Sources = append(d.Sources, sourceRow{s})
	}
	for _, s := range a.graph.Stores {
		d.Stores = append(d.Stores, storeRow{s, link("apps", a.App, "stores", s.Name)})
	}
	sortRows(r, d.Operators, map[string]func(operatorRow) float64{
		"busy":    func(o operatorRow) float64 { return o.Busy },
		"dropped": func(o operatorRow) float64 { return float64(o.AllDropped()) },
	})
	return d, nil
}

// Dropping returns the operators that leave records out. Those that only filter come last.
func (d topologyData) Dropping() []operatorRow {
	rows := slices.DeleteFunc(slices.Clone(d.Operators), func(o operatorRow) bool { return len(o.Reasons()) == 0 })
	slices.SortStableFunc(rows, func(a, b operatorRow) int { return cmp.Compare(b.AllDropped(), a.AllDropped()) })
	return rows
}

// Hot returns the operators with hot keys.
func (d topologyData) Hot() []operatorRow {
	return slices.DeleteFunc(slices.Clone(d.Operators), func(o operatorRow) bool { return len(o.HotKeys) == 0 })
}

// The heights of the parts of a box in pixels. The template "graph" draws them.
const boxHeight, stripHeight = 52, 28

// drawing is the picture of a topology.
type drawing struct {
	*layered.Layout
	Boxes  []box
	Arrows []arrow
}

// MinWidth is the width below which the picture scrolls, because its text would be too small.
func (d drawing) MinWidth() int { return d.Width * 7 / 8 }

// box is an operator. Strips below its name show its drops and its store.
type box struct {
	operatorRow
	layered.Point
	Height, StoreY int
	Title          string
	Stored         *storeRow
}

type arrow struct {
	status.Edge
	layered.Route
	// Rate and Link are "" for a lookup.
	Rate, Link string
}

// Drawing returns the picture, or nil if the topology is too large for one.
func (d topologyData) Drawing() *drawing {
	out, index := &drawing{}, map[string]int{}
	var heights []int
	for i, o := range d.Operators {
		b := box{operatorRow: o, Height: boxHeight, Title: o.Name}
		if o.Kind == "to" && strings.HasSuffix(o.Name, ".to."+o.Topic) {
			b.Title = o.Topic
		}
		if b.Title = lastRunes(b.Title, 25); o.Loses() {
			b.Height += stripHeight
		}
		if at := slices.IndexFunc(d.Stores, func(s storeRow) bool { return s.Name == o.Store }); at >= 0 {
			b.Stored, b.StoreY, b.Height = &d.Stores[at], b.Height, b.Height+stripHeight
		}
		out.Boxes, heights, index[o.Name] = append(out.Boxes, b), append(heights, b.Height), i
	}
	var edges []layered.Edge
	for _, e := range d.Edges {
		a := arrow{Edge: e}
		if i, flows := index[e.Carries]; flows {
			a.Rate, a.Link = shortRate(d.Operators[i].OutRate), d.Operators[i].Link
		}
		out.Arrows, edges = append(out.Arrows, a), append(edges, layered.Edge{From: index[e.From], To: index[e.To]})
	}
	if out.Layout = layered.New(heights, edges); out.Layout == nil {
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

// Icon returns an SVG path in a square of 16 units.
func (b box) Icon() string {
	switch {
	case b.Kind == "repartition":
		return "M2 4h2c4 0 3 8 7 8h3M2 12h2c4 0 3-8 7-8h3M12 2l2 2-2 2M12 10l2 2-2 2"
	case b.Topic != "":
		return "M2 4h12M2 8h12M2 12h7"
	case b.Kind == "filter":
		return "M2 3h12l-4.5 5.5v5l-3-1.5v-3.5z"
	case strings.Contains(b.Kind, "join") || b.Kind == "merge":
		return "M3 2c0 5 5 3 5 8v4M13 2c0 5-5 3-5 8"
	case b.Kind == "split":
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
