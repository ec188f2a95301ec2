package monitor

import (
	"os"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Every metric that the docs mention must exist.
func TestMetricsOfDocsAreRegistered(t *testing.T) {
	m, err := newMetrics(nil, "app", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	descriptions := make(chan *prometheus.Desc, 100)
	m.Registry.Describe(descriptions)
	close(descriptions)
	registered := make(map[string]bool)
	named := regexp.MustCompile(`fqName: "([a-z_]+)"`)
	for d := range descriptions {
		registered[named.FindStringSubmatch(d.String())[1]] = true
	}
	for _, file := range []string{"../../../../docs/concepts/time.md", "../../../../docs/operations/apps.md", "../../../../docs/guarantees.md",
		"../../../../docs/guides/sinks.md", "../../../../docs/guides/sources.md", "../../../../docs/operations/alerts.yaml"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`\bleat_stream_[a-z_]+`).FindAllString(string(text), -1) {
			if !registered[name] {
				t.Errorf("%s names %s, which no app registers: %v", file, name, registered)
			}
		}
	}
}
