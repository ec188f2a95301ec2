package peers

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// Sizes in pixels.
const (
	margin     = 20
	panelWidth = 440
	labelWidth = 155
	barWidth   = 160
	lineHeight = 22
)

// panel is a bar chart of one figure of a row.
type panel struct {
	row
	figure func(sample) float64
}

func valuePanel(name string) panel {
	return panel{rowNamed(name), func(s sample) float64 { return s.Value }}
}

// panels are shown in two columns.
var panels = []panel{
	valuePanel("stream-filter"), valuePanel("stream-windows"),
	valuePanel("stream-sessions"), valuePanel("stream-join"),
	valuePanel("state-load"), valuePanel("state-restore"),
	{row{"state-load", "Written to disk while loading them", unit{"bytes per key", "", true}}, func(s sample) float64 { return s.Written }},
	{row{"state-load", "Peak memory while loading them", unit{"MiB", "", true}}, func(s sample) float64 { return s.Memory }},
	valuePanel("stream-latency"), valuePanel("java-producer"),
	valuePanel("commands-1"), valuePanel("commands-eight"),
}

const chartFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">
<title>Leat compared with other systems</title>
<style>
svg { --paper: #fff; --ink: #1f2937; --soft: #5b6675; --line: #c5ccd6; --good: #0f7285 }
@media (prefers-color-scheme: dark) { svg { --paper: #0d1117; --ink: #e6edf3; --soft: #9ba7b4; --line: #48515c; --good: #5cc8dc } }
text { font: 13px system-ui, sans-serif; fill: var(--ink) } .title { font-size: 14px; font-weight: 600 } .note { fill: var(--soft) }
rect { fill: var(--line) } .paper { fill: var(--paper) } .leat { fill: var(--good) }
</style>
<rect width="%[1]d" height="%[2]d" rx="8" class="paper"/>
%[3]s</svg>
`

// chart returns an SVG image of the panels that have results.
func chart(all results) string {
	var svg strings.Builder
	measured := slices.DeleteFunc(slices.Clone(panels), func(p panel) bool { return len(all.of(p.name)) == 0 })
	y := margin
	for pair := range slices.Chunk(measured, 2) {
		lines := 0
		for column, p := range pair {
			found := all.of(p.name)
			fmt.Fprintf(&svg, "<g transform=\"translate(%d,%d)\">\n%s</g>\n", margin+column*panelWidth, y, p.draw(found))
			lines = max(lines, len(found))
		}
		y += (lines + 3) * lineHeight
	}
	return fmt.Sprintf(chartFrame, 2*panelWidth+margin, y, &svg)
}

func (p panel) draw(found results) string {
	var svg strings.Builder
	better := "more"
	if p.unit.lowerIsBetter {
		better = "less"
	}
	fmt.Fprintf(&svg, `<text y="14" class="title">%s</text><text y="32" class="note">%s, %s is better</text>`+"\n",
		html.EscapeString(found[0].Setup.fillIn(p.title)), p.unit.name, better)
	highest := 1e-9
	for _, r := range found {
		highest = max(highest, p.figure(r.sample))
	}
	for i, r := range found {
		y := 56 + i*lineHeight
		width := barWidth * p.figure(r.sample) / highest
		label := number(p.figure(r.sample))
		if r.Error != "" {
			label = "failed"
		} else if r.Unsteady {
			width, label = 0, "not comparable"
		}
		fmt.Fprintf(&svg, `<text y="%d">%s</text>`, y, html.EscapeString(r.System))
		fmt.Fprintf(&svg, `<rect x="%d" y="%d" width="%.1f" height="16" rx="2" class="%s"/>`, labelWidth, y-13, width, family(r.System))
		fmt.Fprintf(&svg, `<text x="%.1f" y="%d">%s</text>`+"\n", labelWidth+width+6, y, label)
	}
	return svg.String()
}
