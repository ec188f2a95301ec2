package lifecycle_test

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

const acceptReset = "repeat the reset with --accept-lost-records"

// resetAccepting follows the advice acceptReset, and returns the reset's warnings.
func (c *cluster) resetAccepting(top *topology.Topology) string {
	cfg := c.config
	cfg.AcceptLostRecords = true
	report := get(admin.Reset(c.Context(), cfg, admin.ResetOptions{}))(c)
	c.accepting(top)
	return strings.Join(report.Warnings(), "\n")
}

func TestPermanentStoreRefusesOffsetsOfAnotherProgram(t *testing.T) {
	slow.Extra(t)
	for name, repartition := range map[string]bool{"direct": false, "repartitioned": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t).create(1, in.Name, out.Name)
			set := func(offset int64) {
				offsets := map[client.Partition]client.Offset{{Topic: in.Name}: {Offset: offset, LeaderEpoch: -1}}
				c.must(c.client.CommitOffsets(t.Context(), "shop", offsets))
			}
			c.send("ab")
			set(0) // allowed while the store is empty
			c.run(permanent(repartition))

			set(0)
			c.planRefuses(permanent(repartition), "another program has set the offsets")
			c.refuses(permanent(repartition), `["joined"]`, "set the offsets back", "--accept-lost-records", "twice")
			c.wantError(c.tryReset(0), "another program has set the offsets")

			set(c.endOfInput())
			c.accepting(permanent(repartition))
			c.send("c")
			c.run(permanent(repartition))
			c.expect(c.values(out.Name), "a ab abc")
		})
	}
}

func TestResetRefusesToEmptyStoreBesidePermanentOne(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	both := func() *topology.Topology {
		top := topology.New()
		letters := top.From(in).GroupByKey()
		join := func(a, b string) string { return a + b }
		letters.Reduce("kept", join, topology.Permanent("facts"))
		letters.Reduce("ordinary", join).Stream().To(out)
		return top
	}
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(both())

	const loss = `the stores ["ordinary"] can lose their history`
	err := c.tryReset(0)
	c.wantError(err, loss)
	c.wantError(err, acceptReset)
	c.send("b")
	c.run(both())

	c.send("c")
	if warnings := c.resetAccepting(both()); !strings.Contains(warnings, loss) {
		t.Errorf("the warnings are %q, want %q", warnings, loss)
	}
	c.expect(c.values(out.Name), "a ab ab abc") // the input is complete, so the start rebuilds the store
}

func TestRemedyForDamagedCheckpointOfPermanentStore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("ab")
	c.run(permanent(false))
	c.send("c")
	c.replaceMetadata(damagedCheckpoint)
	c.refuses(permanent(false), "`leat app reset shop`")

	err := c.tryReset(0)
	c.wantError(err, acceptReset)
	if strings.Contains(err.Error(), "--until-end") {
		t.Errorf("the advice is to run an app that can't start: %v", err)
	}
	c.resetAccepting(permanent(false))
	c.expect(c.values(out.Name), "a ab abc")
}

func TestRestoreNeverAdvisesDeletingAPermanentTopic(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	old := newCluster(t).create(1, in.Name, out.Name)
	old.send("a")
	old.run(permanent(false))
	dir := old.save(admin.SaveOptions{Retire: true})

	err := newCluster(t).create(2, "facts").tryRestore(dir)
	old.wantError(err, "on a cluster that doesn't have this topic")
	if strings.Contains(err.Error(), "delete") {
		t.Errorf("the advice would destroy facts: %v", err)
	}
	c := newCluster(t)
	c.restore(dir)
	c.send("b")
	c.run(permanent(false))
	c.expect(c.values(out.Name), "ab")
}
