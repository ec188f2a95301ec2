package rules

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/input"
)

func loadText(t *testing.T, text string) error {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Load(path, nil)
	return err
}

const oneRule = "rules:\n  - {name: r, match: up, every: 1m, outputs: sum}\n"

func TestLimitsOfTheFile(t *testing.T) {
	list := func(item string) string { return "[" + strings.Repeat(item+", ", 1000) + "]" }
	nested := func(levels int) string { return "rules: " + strings.Repeat("[", levels) + strings.Repeat("]", levels) }
	padded := oneRule + "#" + strings.Repeat(" ", input.MaxRulesBytes-len(oneRule)-1)
	if err := loadText(t, padded); err != nil {
		t.Errorf("a file at the limit is refused: %v", err)
	}
	for name, c := range map[string]struct{ text, want string }{
		"large":           {padded + "\n", "larger than the limit of 4 MiB"},
		"deep":            {nested(300), "limit of 256 levels"},
		"deeper":          {nested(20_000), "limit of 256 levels"},
		"alias in itself": {"rules: &all [*all]", "limit of 256 levels"},
		"billion values": {
			"a: &labels " + list("job") + "\nb: &step {source_labels: *labels}\nc: &rule {relabel_input: " + list("*step") + "}\nrules: " + list("*rule"),
			"with its aliases written out, the file is larger than the limit of 4 MiB",
		},
		"long names": {
			fmt.Sprintf("rules: [{name: r, match: %s, as: '%s', every: 1m, outputs: sum}]", strings.Repeat("m", 1000), strings.Repeat("{metric}", 10)),
			"longer than the limit of 4096 bytes",
		},
	} {
		if err := loadText(t, c.text); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: the error is %.300v", name, err)
		}
	}
}

func TestCheckingRulesTakesLinearWork(t *testing.T) {
	for name, line := range map[string]string{
		"distinct rules": "  - {name: r%d, match: up, by: [job], every: [10s, 1m], outputs: [sum, max]}\n",
		"same results":   "  - {name: r%d, match: up, as: total, every: 1m, outputs: sum}\n",
	} {
		allocations := func(rules int) float64 {
			text := []byte("rules:\n")
			for i := range rules {
				text = fmt.Appendf(text, line, i)
			}
			return testing.AllocsPerRun(1, func() {
				_, err := parse("rules.yaml", text, nil)
				if (err == nil) != (name == "distinct rules") {
					t.Fatalf("%s: the error is %.300v", name, err)
				}
			})
		}
		if few, many := allocations(100), allocations(1000); many > 12*few {
			t.Errorf("%s: 100 take %v allocations, and 1,000 take %v", name, few, many)
		}
	}
}
