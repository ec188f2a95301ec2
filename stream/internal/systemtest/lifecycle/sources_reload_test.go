package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
)

// changesSince returns what the source has written to its topic after the first few records, as in "a=1 b=".
func (c *cluster) changesSince(skipped int) string {
	var changes []string
	c.each("shop-orders-source", func(r *plan.Record) { changes = append(changes, fmt.Sprintf("%s=%s", r.Key, r.Value)) })
	return strings.Join(changes[skipped:], " ")
}

// failsOnce fails without a checkpoint after it has committed the previous one.
func failsOnce(first ...step) step {
	hasFailed := false
	return func(ctx context.Context, out output) error {
		if hasFailed {
			return nil
		}
		hasFailed = true
		return errors.Join(out.Commit(), together(first...)(ctx, out), errors.New("connection reset"))
	}
}

func TestTableSourceWritesOnlyRealChanges(t *testing.T) {
	slow.Test(t)
	rows := []step{emitRow("same", "1"), emitRow("changed", "2"), emitRow("missing", "3")}
	for name, test := range map[string]struct {
		steps []step
		want  string
	}{
		"a reload": {
			[]step{truncate, emitRow("new", "4"), emitRow("same", "1"), emitRow("changed", "5")},
			"new=4 changed=5 missing=",
		},
		"an interrupted reload": {
			[]step{truncate, emitRow("same", "1"), emitRow("changed", "5"), failsOnce(), emitRow("new", "4")},
			"changed=5 new=4 missing=",
		},
		"a reload after an aborted change": {
			[]step{failsOnce(emitEvent("changed", "5")), truncate, emitRow("same", "1"), emitRow("changed", "5")},
			"changed=5 missing=",
		},
		"an interrupted truncation": {
			[]step{truncate, failsOnce(), emitEvent("same", "1")},
			"changed= missing= same= same=1",
		},
		"updates": {
			[]step{emitEvent("same", "1"), emitEvent("changed", "5"), emitEvent("changed", "5"), emitEvent("changed", "2")},
			"changed=5 changed=2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newSourceCluster(t)
			s := newScript(slices.Clone(rows)...)
			c.must(c.runToEnd(copyTable(s)))
			s.add(test.steps...)
			c.must(c.runToEnd(copyTable(s)))
			c.want(c.changesSince(len(rows)), test.want)
		})
	}
}

func TestRestartedSourceKeepsItsUnchangedRows(t *testing.T) {
	t.Parallel()
	c := newSourceCluster(t)
	c.must(c.runToEnd(copyTable(newScript(emitRow("a", "A"), emitRow("b", "B")))))
	c.must(admin.RestartSource(t.Context(), c.config, "orders"))
	c.must(c.runToEnd(copyTable(newScript(emitRow("c", "C"), emitRow("a", "A")))))
	c.want(c.changesSince(2), "c=C b=")
}

// The topic still has each key's row from before the rescale, in the key's previous partition.
func TestTableSourceRevertsRowsAfterARescale(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	s := newScript()
	const keys = "abcdefgh"
	setAll := func(value string) {
		for _, key := range keys {
			s.add(emitEvent(string(key), value))
		}
		c.must(c.runToEnd(copyTable(s)))
	}
	setAll("active")
	get(admin.Rescale(t.Context(), get(copyTable(s).Build())(t), c.config, admin.RescaleOptions{Partitions: 8}))(t)
	setAll("blocked")
	setAll("active")
	rows := c.values(out.Name)
	for _, key := range keys {
		c.want(strings.Join(rows[string(key)], " "), "active blocked active")
	}
}

// The deletions take several batches of the index, which is on disk.
func TestReloadOfManyRows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newSourceCluster(t)
	c.config.StateDir = t.TempDir()
	s := newScript()
	random := rand.New(rand.NewPCG(1, 2))
	table := map[string]string{}
	changes := 0
	for range 3 {
		next := map[string]string{}
		snapshot := []step{truncate}
		for n := range 20_000 {
			key := fmt.Sprintf("%0100d", n)
			if random.IntN(3) > 0 {
				next[key] = fmt.Sprint(n, "/", random.IntN(2))
				snapshot = append(snapshot, emitRow(key, next[key]))
			}
			if next[key] != table[key] {
				changes++
			}
		}
		table = next
		s.add(together(snapshot...))
		c.must(c.runToEnd(copyTable(s)))
		if c.rows() != strings.Join(slices.Sorted(maps.Values(table)), " ") {
			t.Fatal("the table differs from the last snapshot")
		}
		if written := len(strings.Fields(c.changesSince(0))); written != changes {
			t.Fatalf("the source has written %d records for %d changes", written, changes)
		}
	}
}
