package peers

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// saveScale writes the "scale" command's results as JSON, SVG and Markdown. The Markdown also lists the requests of each
// job, which are too detailed for the published page.
func saveScale(dir string, all results) error {
	text := scaleSection(all, "scale.svg") + "\nThe load that a Leat app puts on a Leat broker, per second:\n\n" + requestTable(all)
	return saveFiles(filepath.Join(dir, "scale"), all, plots(all), text)
}

// updateScale inserts the results from the given files into a document, and writes the plots next to it.
func updateScale(document string, files []string) error {
	all, err := readResults(files)
	if err != nil {
		return err
	}
	image := strings.TrimSuffix(document, ".md") + "-scale.svg"
	if err := replaceParts(document, map[string]string{"scale": scaleSection(all, filepath.Base(image))}); err != nil {
		return err
	}
	return os.WriteFile(image, []byte(plots(all)), 0o644)
}

func scaleSection(all results, image string) string {
	return strings.Join([]string{
		fmt.Sprintf("![Cost and latency over the number of partitions](%s)\n", image), describeSetups(all),
		"Each cell shows the result with one process, and then with four. Bold marks a goal that Leat missed.\n", goalTable(all),
		"Median latency in milliseconds, for a command and for a single produce request that all replicas acknowledge:\n", commandTable(all),
	}, "\n")
}

// pairing is an engine on a broker.
type pairing struct{ system, broker string }

var pairings = []pairing{{leat, leatBroker}, {leat, kafkaBroker}, {kafkaStreams, leatBroker}, {kafkaStreams, kafkaBroker}}

func (p pairing) String() string { return p.system + " on " + p.broker }

// pairings returns the engine and broker combinations that have results.
func (all results) pairings() []pairing {
	return slices.DeleteFunc(slices.Clone(pairings), func(p pairing) bool {
		return !slices.ContainsFunc(all, func(r result) bool { return p == pairing{r.System, r.Broker} })
	})
}

// figures looks up results for one pairing and process count. A value is NaN if it wasn't measured, and infinite if
// the measurement failed.
type figures struct {
	all results
	pairing
	processes int
}

func (f figures) find(row string, at point, figure func(sample) float64) float64 {
	at.Broker = f.broker
	at.Processes = f.processes
	switch i := slices.IndexFunc(f.all, func(r result) bool { return r.Row == row && r.System == f.system && r.point == at }); {
	case i < 0:
		return math.NaN()
	case f.all[i].Error != "":
		return math.Inf(1)
	default:
		return figure(f.all[i].sample)
	}
}

func mainFigure(s sample) float64 { return s.Value }
func logFigure(s sample) float64  { return s.Cost.Log }

// single returns a figure with one broker.
func (f figures) single(row string, partitions int) float64 {
	return f.find(row, point{Nodes: 1, Partitions: partitions}, mainFigure)
}

// replicated returns a figure with three brokers.
func (f figures) replicated(row string, delayed bool) float64 {
	at := point{Nodes: 3, Partitions: partitions}
	if delayed {
		at.RoundTrip = roundTrip
	}
	return f.find(row, at, mainFigure)
}

func (f figures) slowLog() float64 {
	return f.find("windows-slow", point{Nodes: 1, Partitions: 256}, logFigure)
}

func figureText(v float64) string {
	switch {
	case math.IsNaN(v):
		return "–"
	case math.IsInf(v, 0):
		return "failed"
	}
	return number(v)
}

// goal is a line of the table of goals.
type goal struct {
	title  string
	figure func(figures) float64
	text   string
	missed func(v float64, f figures) bool // nil without a goal
}

func single(row string, partitions int) func(figures) float64 {
	return func(f figures) float64 { return f.single(row, partitions) }
}

func above(limit float64) func(float64, figures) bool {
	return func(v float64, _ figures) bool { return v > limit }
}

var goals = []goal{
	{"Windows, 256 partitions, 10 records/s: kB/s to the log", figures.slowLog, "at most twice Kafka Streams'",
		func(v float64, f figures) bool { f.system = kafkaStreams; return v > 2*f.slowLog() }},
	{"Windows, 256 partitions, idle: kB/s of network", single("windows-idle", 256), "10", above(10)},
	{"Windows, 4 partitions, 1,000 records/s: median latency in ms", single("windows", 4), "", nil},
	{"The same with 256 partitions", single("windows", 256), "240", above(240)},
	{"Join, 4 partitions, 1,000 records/s: median latency in ms", single("join", 4), "", nil},
	{"The same with 256 partitions", single("join", 256), "650", above(650)},
	{"Ordered catch-up of 200,000 records: MB received", single("catch-up-short", partitions), "", nil},
	{"The same with 800,000 records", single("catch-up-long", partitions), "at most five times the row above",
		func(v float64, f figures) bool { return v > 5*f.single("catch-up-short", partitions) }},
	{"A record in 10 hopping windows: µs of CPU time", single("hopping-10", partitions), "", nil},
	{"The same in 3,600 windows", single("hopping-3600", partitions), "", nil},
	{"Aggregate updates for that record", single("hopping-3600-adds", partitions), "once", above(1.005)},
	{"Three brokers, filter on a backlog: records/s", func(f figures) float64 { return f.replicated("backlog", false) }, "", nil},
	{"The same with a round trip of 2 ms", func(f figures) float64 { return f.replicated("backlog", true) }, "85 % of the former",
		func(v float64, f figures) bool { return v < 0.85*f.replicated("backlog", false) }},
	{"Three brokers, 2 ms: a command, in units of one produce request", func(f figures) float64 {
		if produce := f.replicated("produce", true); !math.IsInf(produce, 0) {
			return f.replicated("commands", true) / produce
		}
		return math.Inf(1)
	}, "below 7", above(7)},
}

// line formats a Markdown table row. head formats the header and its separator.
func line(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
func head(cells ...string) string { return line(cells...) + strings.Repeat("|---", len(cells)) + "|\n" }

func goalTable(all results) string {
	titles := []string{""}
	for _, p := range all.pairings() {
		titles = append(titles, p.String())
	}
	text := head(append(titles, "goal")...)
	for _, g := range goals {
		cells := []string{g.title}
		for _, p := range all.pairings() {
			var both []string
			for _, processes := range []int{1, 4} {
				f := figures{all, p, processes}
				cell := figureText(g.figure(f))
				if p.system == leat && g.missed != nil && g.missed(g.figure(f), f) {
					cell = "**" + cell + "**"
				}
				both = append(both, cell)
			}
			cells = append(cells, strings.TrimPrefix(strings.Join(both, " / "), "– / –"))
		}
		text += line(append(cells, g.text)...)
	}
	return text
}

func commandTable(all results) string {
	text := head("cluster", "round trip", "processes", "one caller", "eight callers", "produce request")
	for _, r := range all {
		if r.Row != "commands" {
			continue
		}
		f := figures{all, pairing{r.System, r.Broker}, r.Processes}
		cells := []string{fmt.Sprintf("%s, 1 broker", r.Broker), number(r.RoundTrip.Seconds()*1e3) + " ms", fmt.Sprint(r.Processes)}
		if r.Nodes > 1 {
			cells[0] = fmt.Sprintf("%s, %d brokers", r.Broker, r.Nodes)
		}
		for _, row := range []string{"commands", "commands-8", "produce"} {
			cells = append(cells, figureText(f.find(row, r.point, mainFigure)))
		}
		text += line(cells...)
	}
	return text
}

func requestTable(all results) string {
	text := head("job", "partitions", "processes", "records", "kB of network", "kB to the log", "requests")
	for _, r := range all {
		job, phase, _ := strings.Cut(r.Row, "-")
		if r.System == leat && r.Broker == leatBroker && r.Cost != nil && phase != "" {
			records := map[string]string{"idle": "0", "slow": "10"}[phase]
			text += line(job, humanize.Comma(int64(r.Partitions)), fmt.Sprint(r.Processes), records,
				number(r.Cost.Network), number(r.Cost.Log), r.Cost.requests())
		}
	}
	return text
}
