package program_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// A production build runs on a cluster, and explains what it lacks.
func TestProductionBuild(t *testing.T) {
	t.Parallel()
	slow.Test(t) // it compiles and links a program
	wordcount := filepath.Join(t.TempDir(), "wordcount.exe")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-tags", "leat_production", "-o", wordcount, "../../examples/wordcount").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cluster := "--bootstrap=" + brokertest.Start(t).Addr()
	for _, c := range []struct {
		arguments []string
		want      string
		fails     bool
	}{
		{nil, "no broker of its own: name a cluster with --bootstrap", true},
		{[]string{cluster, "--console=127.0.0.1:0"}, "no web console", true},
		{[]string{cluster}, "be 2\n", false},
	} {
		run := exec.CommandContext(t.Context(), wordcount, append(c.arguments, "--data-dir", t.TempDir())...)
		run.Stdin = strings.NewReader("be be")
		run.Env = append(os.Environ(), "KAFKA_BOOTSTRAP_SERVERS=")
		if out, err := run.CombinedOutput(); (err != nil) != c.fails || !strings.Contains(string(out), c.want) {
			t.Errorf("%q: %v, and the output should have %q:\n%s", c.arguments, err, c.want, out)
		}
	}
}
