package peers

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// Plot dimensions in pixels. The first four are the edges of the drawing area.
const (
	plotLeft   = 56
	plotRight  = 400
	plotTop    = 48
	plotBottom = 188
	plotHeight = 240
)

// plot graphs a metric against the partition count. Both axes are logarithmic, so a quadratic cost is twice as steep
// as a linear one.
type plot struct {
	row, title, unit string
	figure           func(sample) float64
}

var allPlots = []plot{
	{"windows-idle", "Network of an idle app", "kB/s", mainFigure},
	{"windows-slow", "Written to the log for 10 records/s", "kB/s", logFigure},
	{"windows", "Latency of windows at 1,000 records/s", "median ms", mainFigure},
	{"join", "Latency of a join at 1,000 records/s", "median ms", mainFigure},
}

const plotStyle = `<style>
path { fill: none; stroke: var(--line) } .Leat, .Kafka { stroke-width: 2 } .onKafka { stroke-dasharray: 5 4 }
.Leat { stroke: var(--good) } .Kafka { stroke: var(--soft) } circle { fill: var(--paper) }
</style>
`

// style returns the CSS classes of a curve.
func (p pairing) style() string { return strings.Fields(p.system)[0] + " on" + p.broker }

// plots returns an SVG image with a line for each plot that has results, and a column for each number of processes.
func plots(all results) string {
	var svg strings.Builder
	svg.WriteString(plotStyle)
	for i, p := range all.pairings() {
		x := margin + i*panelWidth/2
		fmt.Fprintf(&svg, `<path d="M%d 26h28" class="%s"/><text x="%d" y="30">%s</text>`+"\n", x, p.style(), x+34, p)
	}
	y, columns := 48, 2
	for _, p := range allPlots {
		measured := slices.DeleteFunc(all.of(p.row), func(r result) bool { return r.Error != "" })
		byProcesses := map[int]results{}
		for _, r := range measured {
			byProcesses[r.Processes] = append(byProcesses[r.Processes], r)
		}
		for column, processes := range slices.Sorted(maps.Keys(byProcesses)) {
			fmt.Fprintf(&svg, "<g transform=\"translate(%d,%d)\">\n%s</g>\n", margin+column*panelWidth, y, p.draw(byProcesses[processes], measured))
		}
		columns = max(columns, len(byProcesses))
		if len(measured) > 0 {
			y += plotHeight
		}
	}
	return fmt.Sprintf(chartFrame, columns*panelWidth+margin, y, &svg)
}

// draw plots a subset of results that share a process count. The axes are scaled to fit all results.
func (p plot) draw(some, all results) string {
	height := func(r result) float64 { return math.Log10(max(0.1, p.figure(r.sample))) }
	low := math.Inf(1)
	high := math.Inf(-1)
	ticks := map[int]bool{}
	for _, r := range all {
		low = min(low, math.Floor(height(r)))
		high = max(high, math.Floor(height(r))+1)
		ticks[r.Partitions] = true
	}
	counts := slices.Sorted(maps.Keys(ticks))
	x := func(partitions int) float64 {
		first, last := float64(counts[0]), float64(counts[len(counts)-1])
		return plotLeft + (plotRight-plotLeft)*math.Log2(float64(partitions)/first)/max(1, math.Log2(last/first))
	}
	y := func(height float64) float64 { return plotBottom - (plotBottom-plotTop)*(height-low)/(high-low) }

	var svg strings.Builder
	processes := "one process"
	if some[0].Processes > 1 {
		processes = fmt.Sprint(some[0].Processes, " processes")
	}
	fmt.Fprintf(&svg, `<text y="14" class="title">%s</text><text y="32" class="note">%s over partitions, %s</text>`+"\n", p.title, p.unit, processes)
	for decade := low; decade <= high; decade++ {
		fmt.Fprintf(&svg, `<path d="M%d %.1fH%d"/><text x="%d" y="%.1f" text-anchor="end" class="note">%s</text>`+"\n",
			plotLeft, y(decade), plotRight, plotLeft-8, y(decade)+4, number(math.Pow(10, decade)))
	}
	for _, n := range counts {
		fmt.Fprintf(&svg, `<text x="%.1f" y="%d" text-anchor="middle" class="note">%s</text>`+"\n", x(n), plotBottom+20, humanize.Comma(int64(n)))
	}
	slices.SortFunc(some, func(a, b result) int { return a.Partitions - b.Partitions })
	for _, curve := range some.pairings() {
		var corners []string
		var dots string
		for _, r := range some {
			if curve == (pairing{r.System, r.Broker}) {
				corners = append(corners, fmt.Sprintf("%.1f %.1f", x(r.Partitions), y(height(r))))
				dots += fmt.Sprintf(`<circle cx="%.1f" cy="%.1f" r="3" class="%s"><title>%s: %s</title></circle>`,
					x(r.Partitions), y(height(r)), strings.Fields(r.System)[0], curve, number(p.figure(r.sample)))
			}
		}
		fmt.Fprintf(&svg, "<path d=\"M%s\" class=\"%s\"/>%s\n", strings.Join(corners, "L"), curve.style(), dots)
	}
	return svg.String()
}
