package peers

import (
	"bytes"
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestScaleRunsWithLeat(t *testing.T) {
	slow.Test(t)
	b := smallBench(t)
	b.report = saveScale
	b.records = 400
	var attempts []attempt
	for _, w := range scaleWorkloads {
		if w.name != "catch-up-long" && w.name != "hopping-3600" && w.name != "standbys" { // they run the code of others
			w.nodes = w.nodes[:1]
			attempts = append(attempts, matrix{systems: []string{"leat"}, partitions: []int{2}, processes: []int{1}}.attemptsOf(w, leatBroker)...)
		}
	}
	must(t, b.tryAll(t.Context(), attempts))
	for _, row := range strings.Fields("windows windows-slow join entities-slow catch-up-short hopping-10-adds commands-8 produce backlog") {
		if found := b.results.of(row); len(found) == 0 || found[len(found)-1].Value <= 0 {
			t.Fatalf("%s has the results %+v", row, found)
		}
	}
	if c := b.results.of("windows-slow")[0].Cost; c.Log <= 0 || c.Requests["EndTxn"] <= 0 {
		t.Errorf("a record has cost %v", c)
	}
}

func TestNetworkDelaysAndCounts(t *testing.T) {
	n := newNetwork()
	defer n.close()
	n.roundTrip.Store(int64(20 * time.Millisecond))
	address, err := n.proxy(brokertest.Start(t, brokertest.InMemoryDisk()).Addr(), true)
	must(t, err)
	var want traffic
	for _, id := range []string{generatorID, "shop"} {
		c, err := dial(t.Context(), address)
		must(t, err)
		start := time.Now()
		request := kmsg.NewRequestFormatter(kmsg.FormatterClientID(id)).AppendRequest(nil, &kmsg.MetadataRequest{Version: 9}, 0)
		must(t, c.send(request))
		must(t, c.readFrame())
		if took := time.Since(start); took < 20*time.Millisecond {
			t.Errorf("a request took %v", took)
		}
		want = traffic{sent: int64(len(request)), received: int64(4 + len(c.frame))}
	}
	if got := n.traffic(); got.sent != want.sent || got.received != want.received || len(got.requests) != 1 || got.requests["Metadata"] != 1 {
		t.Errorf("got %+v, want one request for metadata and %+v", got, want)
	}
}

func TestScaleReportMarksMissedGoals(t *testing.T) {
	slowly := func(system string, partitions, processes int, log float64) result {
		at := point{Broker: leatBroker, Nodes: 1, Partitions: partitions, Processes: processes}
		c := &cost{Log: log, Requests: map[string]float64{"Fetch": 4, "Produce": 20}}
		return result{Row: "windows-slow", System: system, point: at, sample: sample{Cost: c}}
	}
	three := point{Broker: leatBroker, Nodes: 3, RoundTrip: roundTrip, Partitions: partitions, Processes: 1}
	all := results{
		slowly(leat, 4, 1, 5), slowly(leat, 256, 1, 50), slowly(leat, 256, 4, 70), slowly(kafkaStreams, 256, 1, 30), slowly(kafkaStreams, 256, 4, 30),
		{Row: "commands", System: leat, point: three, sample: sample{Value: 60}}, {Row: "produce", System: leat, point: three, sample: sample{Value: 10}},
		{Row: "commands-8", System: leat, point: three, Error: "stuck"},
	}
	dir := t.TempDir()
	document := filepath.Join(dir, "page.md")
	must(t, os.WriteFile(document, []byte("prose\n<!-- begin scale -->stale<!-- end scale -->\n"), 0o600))
	must(t, saveScale(dir, all))
	must(t, updateScale(document, []string{filepath.Join(dir, "scale.json")}))
	got, err := os.ReadFile(document)
	must(t, err)
	missing := slices.DeleteFunc([]string{
		"prose", "(page-scale.svg)", "to the log | 50 / **70** | 30 / 30 |", "one produce request | 6 / – |  |",
		"| Leat, 3 brokers | 2 ms | 1 | 60 | failed | 10 |",
	}, func(part string) bool { return strings.Contains(string(got), part) })
	if len(missing) > 0 {
		t.Errorf("%q are missing in\n%s", missing, got)
	}
	details, err := os.ReadFile(filepath.Join(dir, "scale.md"))
	must(t, err)
	if want := "| windows | 256 | 4 | 10 | 0 | 70 | Produce 20, Fetch 4 |"; !strings.Contains(string(details), want) {
		t.Errorf("%q is missing in\n%s", want, details)
	}
	svg, err := os.ReadFile(filepath.Join(dir, "page-scale.svg"))
	must(t, err)
	must(t, xml.Unmarshal(svg, new(struct{})))
	if dots := bytes.Count(svg, []byte("<circle")); dots != 5 || bytes.Contains(svg, []byte("NaN")) {
		t.Errorf("the plots have %d dots, want 5:\n%s", dots, svg)
	}
}
