package lifecycle_test

import (
	"errors"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

// "a" fails before a deploy, and "b" after it. The rollback reads only "b" again, so the redrive must add only "a".
func TestRedriveAfterARollback(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const noStore = 0
	program := func(version int, failsAt string) *topology.Topology {
		top := topology.New()
		checked := top.From(in).MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
			if r.Value == failsAt {
				return "", errors.New("broken")
			}
			return r.Value, nil
		}, topology.Named("check"), topology.OnError(topology.DeadLetter("dead")))
		checked.GroupByKey().Count("kept")
		if version != noStore {
			checked.GroupByKey().Reduce("all", concat, topology.Version(version).FromNow()).To(out)
		}
		return top
	}
	for name, undone := range map[string]int{"replaced": 2, "removed": noStore} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t).create(1, "in", "out", "dead")
			c.send("xa")
			c.run(program(1, "a"))
			c.send("b")
			c.run(program(undone, "b"))
			c.run(program(1, ""))
			get(admin.Redrive(t.Context(), c.config, "dead", admin.RedriveOptions{}))(t)
			c.run(program(1, ""))
			if all := c.values("out")["k"]; all[len(all)-1] != "xba" {
				t.Errorf("the results are %q, want xba at the end", all)
			}
		})
	}
}
