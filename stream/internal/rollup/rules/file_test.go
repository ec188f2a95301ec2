package rules

import (
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestMistakes shows the messages for wrong files. Update them with go test -run TestMistakes -rewrite.
func TestMistakes(t *testing.T) {
	datadriven.RunTest(t, "testdata/mistakes", func(t *testing.T, d *datadriven.TestData) string {
		f, err := parse("rules.yaml", []byte(d.Input), func(name string) string { return map[string]string{"TOKEN": "secret"}[name] })
		if err != nil {
			return strings.TrimPrefix(err.Error(), "the rules have mistakes:\n")
		}
		if _, err := f.topology(f.name, f.rollup.Rules).Build(); err != nil {
			t.Errorf("the file is valid, but not its topology: %v", err)
		}
		return "valid"
	})
}

func TestFileOfTheGuide(t *testing.T) {
	if _, err := Load("../../../../docs/guides/metrics-rules.yaml", nil); err != nil {
		t.Error(err)
	}
}
