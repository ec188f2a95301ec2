package repocheck

// The README's chart is drawn from the tables in docs/benchmarks.md, so the two can't disagree.

import (
	"fmt"
	"html"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// comparison is a row of a benchmark table: a workload, and the system that Leat is compared with.
type comparison struct{ workload, system string }

type chartBar struct {
	label string
	comparison
}

type chartGroup struct {
	title string
	bars  []chartBar
}

// speedChart must show where Leat loses as well as where it wins.
var speedChart = []chartGroup{
	{"Kafka Streams", []chartBar{
		{"Filter and map", comparison{"Parse, filter and map", "Kafka Streams"}},
		{"Count in windows", comparison{"New key, one-minute windows", "Kafka Streams"}},
		{"Join two streams", comparison{"Join of two streams", "Kafka Streams"}},
	}},
	{"Flink", []chartBar{
		{"Filter and map", comparison{"Parse, filter and map", "Flink"}},
		{"Count in windows", comparison{"New key, one-minute windows", "Flink"}},
		{"Ordered windows", comparison{"Ordered windows of three fields", "Flink"}},
	}},
	{"PostgreSQL, for event sourcing on one node", []chartBar{
		{"256 callers", comparison{"Event sourcing: 256 callers, 10,000 keys", "PostgreSQL"}},
		{"One caller", comparison{"Event sourcing: one caller", "PostgreSQL"}},
	}},
	{"VictoriaMetrics", []chartBar{
		{"Roll up metrics", comparison{"Metrics rollup of 1 million series", "VictoriaMetrics"}},
	}},
	{"Kafka, which doesn't sync to disk", []chartBar{
		{"Write to a broker", comparison{"Broker: Java producer, 16 partitions", "Kafka without fsync"}},
	}},
}

func TestDocsChartShowsTheBenchmarks(t *testing.T) {
	t.Chdir(repositoryRoot)
	const name = "docs/speed.svg"
	fresh, err := drawSpeeds(publishedSpeeds(readText(t, "docs/benchmarks.md")))
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("LEAT_UPDATE_DOCS") != "" {
		if err := os.WriteFile(name, []byte(fresh), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if readText(t, name) != fresh {
		t.Errorf("%s is out of date: run LEAT_UPDATE_DOCS=1 go test ./internal/repocheck -run Docs, and check the figures in README.md", name)
	}
}

// publishedSpeeds returns the column "Leat's speed" of all tables that begin with the columns of the main table.
func publishedSpeeds(document string) map[comparison]string {
	const header = "| workload | system | result | Leat's speed |"
	speeds := map[comparison]string{}
	for table := range strings.SplitSeq(document, "\n\n") {
		if !strings.HasPrefix(table, header) {
			continue
		}
		var workload string
		for _, line := range slices.Collect(strings.Lines(table))[2:] {
			cells := strings.Split(line, "|")[1:]
			if title := strings.TrimSpace(cells[0]); title != "" { // only a workload's first row names it
				workload = title
			}
			speeds[comparison{workload, strings.TrimSpace(cells[1])}] = strings.TrimSpace(cells[3])
		}
	}
	return speeds
}

// Sizes in pixels. The chart is narrow, so that it stays legible on a phone.
const (
	chartWidth    = 480
	chartMargin   = 16
	chartLine     = 22
	chartHeader   = 66
	equalSpeedAt  = 300 // where the bars begin
	doublingWidth = 36  // the scale is logarithmic, so half the speed is as long as twice the speed
	longestBar    = 130
)

const chartFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img">
<!-- Generated from benchmarks.md by internal/repocheck/chart_test.go. -->
<title>Leat's speed relative to other systems</title>
<style>
svg { --paper: #fff; --ink: #1f2937; --soft: #5b6675; --line: #c5ccd6; --good: #0f7285; --bad: #c2570c }
@media (prefers-color-scheme: dark) { svg { --paper: #0d1117; --ink: #e6edf3; --soft: #9ba7b4; --line: #48515c; --good: #5cc8dc; --bad: #f0a35e } }
text { font: 14px system-ui, sans-serif; fill: var(--ink) } .title { font-weight: 600 } .note { fill: var(--soft) } .end { text-anchor: end }
.paper { fill: var(--paper); stroke: var(--line) } line { stroke: var(--soft) } .faster { fill: var(--good) } .slower { fill: var(--bad) }
</style>
<rect x="0.5" y="0.5" width="%[3]d" height="%[4]d" rx="8" class="paper"/>
%[5]s</svg>
`

func drawSpeeds(speeds map[comparison]string) (string, error) {
	var svg strings.Builder
	text := func(x float64, y int, class, content string) {
		fmt.Fprintf(&svg, "<text x=\"%.0f\" y=\"%d\" class=\"%s\">%s</text>\n", x, y, class, html.EscapeString(content))
	}
	text(chartMargin, 28, "note", "Leat's speed, on a logarithmic scale")
	text(equalSpeedAt-8, 50, "slower end", "← Leat is slower")
	text(equalSpeedAt+8, 50, "faster", "Leat is faster →")

	y := chartHeader
	for _, group := range speedChart {
		y += chartLine / 2
		text(chartMargin, y, "title", "Against "+group.title)
		top := y + 6
		for _, bar := range group.bars {
			y += chartLine
			speed, err := strconv.ParseFloat(strings.TrimSuffix(speeds[bar.comparison], "x"), 64)
			if err != nil {
				return "", fmt.Errorf("docs/benchmarks.md has no speed for %q: %w", bar.comparison, err)
			}
			length := doublingWidth * math.Abs(math.Log2(speed))
			if length > longestBar {
				return "", fmt.Errorf("the bar for %q doesn't fit: lower doublingWidth", bar.comparison)
			}
			text(chartMargin, y, "note", bar.label)
			const rect = "<rect x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"14\" class=\"%s\"/>\n"
			if speed >= 1 {
				fmt.Fprintf(&svg, rect, float64(equalSpeedAt), y-12, length, "faster")
				text(equalSpeedAt+length+6, y, "value", fmt.Sprintf("%.1f×", speed))
			} else {
				fmt.Fprintf(&svg, rect, equalSpeedAt-length, y-12, length, "slower")
				text(equalSpeedAt-length-6, y, "value end", fmt.Sprintf("%.2f×", speed))
			}
		}
		fmt.Fprintf(&svg, "<line x1=\"%[1]d\" x2=\"%[1]d\" y1=\"%d\" y2=\"%d\"/>\n", equalSpeedAt, top, y+6)
		y += chartLine
	}
	return fmt.Sprintf(chartFrame, chartWidth, y, chartWidth-1, y-1, &svg), nil
}
