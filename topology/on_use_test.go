package topology_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// Users recompile their package after every edit, and compile time grows with the number of instantiated functions.
// See onUse.
func TestExamplesCompileFewFunctions(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	run := func(arguments ...string) string {
		out, err := exec.Command("go", arguments...).Output()
		if err != nil {
			t.Fatalf("go %v: %v", arguments, err)
		}
		return strings.TrimSpace(string(out))
	}
	// They have about 780 and 1,180, of which 130 belong to their file source.
	for example, budget := range map[string]int{"wordcount": 850, "orders": 1260} {
		symbols := run("tool", "nm", run("list", "-export", "-f", "{{.Export}}", "../examples/"+example))
		if functions := strings.Count(symbols, " T "); functions > budget {
			t.Errorf("examples/%s compiles %d functions, and its budget is %d: if it does not use them, a method needs onUse", example, functions, budget)
		}
		for _, operator := range []string{"window.Windowed[", "window.Suppress[", "run.Delay[", "topology.toSink["} {
			if strings.Contains(symbols, operator) {
				t.Errorf("examples/%s compiles %s…], which it does not use", example, operator)
			}
		}
	}
}
