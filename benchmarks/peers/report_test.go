package peers

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var exampleResults = results{
	{Row: "state-restore", System: kafkaStreams, sample: sample{Value: 40, CPU: 3, Memory: 100, Written: 90}},
	{Row: "state-restore", System: leat, sample: sample{Value: 10, CPU: 1, Memory: 200, Written: 100}, Setup: setup{Keys: 20e6}},
	{Row: "stream-filter", System: leat, sample: sample{Value: 1000, Low: 900, High: 1234}},
	{Row: "stream-filter", System: kafkaStreams, Error: "wrong output"},
	{Row: "stream-filter", System: flink, sample: sample{Value: 2000}},
}

func TestTableAndWeakPoints(t *testing.T) {
	const want = `| workload | system | result | Leat's speed | CPU time | peak memory | written to disk |
|---|---|---|---|---|---|---|
| Parse, filter and map | Leat | 1,000 records/s (900–1,230) |  | 0 µs/record | 0 MiB | 0 B/record |
|  | Kafka Streams | failed: wrong output |  |  |  |  |
|  | Flink | 2,000 records/s | 0.50x | 0 µs/record | 0 MiB | 0 B/record |
| Restoring 20 million keys | Leat | 10 seconds |  | 1 µs/key | 200 MiB | 100 B/key |
|  | Kafka Streams | 40 seconds | 4.00x | 3 µs/key | 100 MiB | 90 B/key |
- **Parse, filter and map.** Compared with Flink, Leat is slower (1,000 against 2,000 records/s).
- **Restoring 20 million keys.** Compared with Kafka Streams, Leat needs more memory (200 against 100 MiB).
`
	if got := table(exampleResults) + weakPoints(exampleResults); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestMedianOfSamples(t *testing.T) {
	var taken results
	for _, step := range []struct {
		value       float64
		fault, want string
	}{{0, "cold", "0 s"}, {30, "", "30 s, 1 of 3 samples"}, {10, "", "30 s (10–30), 2 of 3 samples"}, {20, "", "20 s (10–30)"}, {0, "cold", "20 s (10–30)"}} {
		r := result{Row: "restart", System: leat, sample: sample{Value: step.value}, Error: step.fault, Setup: setup{Samples: 3}}
		taken = append(taken, result{Row: "restart", System: flink, sample: sample{Value: 99}}, r)
		if got := taken.median(r).value(pause); got != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
	}
}

func TestUpdateDocumentKeepsProseAndTakesTheLastResult(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	document, text := filepath.Join(first, "page.md"), "prose\n"
	for _, name := range []string{"machine", "slower", "table"} {
		text += "<!-- begin " + name + " -->stale<!-- end " + name + " -->\nprose\n"
	}
	must(t, os.WriteFile(document, []byte(text), 0o600))
	must(t, saveReport(first, exampleResults))
	must(t, saveReport(second, results{{Row: "stream-filter", System: kafkaStreams, sample: sample{Value: 250}, Setup: setup{Machine: "a laptop"}}}))
	for range 2 {
		must(t, updateDocument(document, []string{filepath.Join(first, "results.json"), filepath.Join(second, "results.json")}))
	}
	got, err := os.ReadFile(document)
	must(t, err)
	for part, want := range map[string]int{"prose": 4, "stale": 0, "a laptop": 1, "failed": 0, "250 records/s": 1, "| 10 seconds |": 1} {
		if strings.Count(string(got), part) != want {
			t.Errorf("want %q %d times in\n%s", part, want, got)
		}
	}
	svg, err := os.ReadFile(filepath.Join(first, "page.svg"))
	must(t, err)
	must(t, xml.Unmarshal(svg, new(struct{})))
}
