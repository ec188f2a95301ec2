package cli

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestFeaturesCommands lowers the level of a feature and raises it again, with a restart of all nodes in between.
func TestFeaturesCommands(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	address := c.Addrs()[0]
	level := func(want int16) {
		t.Helper()
		waitUntil(t, "the level", func() bool {
			out, err := runCluster("features", "describe", "--json", "--bootstrap", address)
			var list []feature
			if err != nil || json.Unmarshal([]byte(out), &list) != nil {
				return false
			}
			return slices.ContainsFunc(list, func(f feature) bool {
				return f.Name == "transaction.version" && f.Level == want && f.Lowest == 0 && f.Highest == 2
			})
		})
	}
	set := func(args ...string) (string, error) {
		return runCluster(append([]string{"features", "set", "--bootstrap", address}, args...)...)
	}
	level(2)
	if out, err := set("transaction.version=1"); err != nil || out != "the cluster now uses transaction.version=1\n" {
		t.Fatalf("%q, %v", out, err)
	}
	level(1)
	c.Stop()
	c.Restart()
	level(1)
	if out, err := set("transaction.version=2", "--json"); err != nil || !strings.Contains(out, "transaction.version=2") {
		t.Fatalf("%q, %v", out, err)
	}
	level(2)
	if out, err := runCluster("features", "describe", "--bootstrap", address); err != nil || !strings.Contains(out, "metadata.version ") {
		t.Errorf("%q, %v", out, err)
	}
	for args, want := range map[string]string{
		"metadata.version=99": "Local controller",
		"metadata.version=1":  "INVALID_UPDATE_VERSION",
		"metadata.version":    "use FEATURE=LEVEL",
		"nonsense=1":          "unknown feature",
	} {
		if _, err := set(args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}
