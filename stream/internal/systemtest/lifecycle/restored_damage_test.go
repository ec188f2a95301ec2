package lifecycle_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// damage makes the backup lose the records that a topic has so far.
func (r *restorable) damage(topic string) {
	r.awaitBackup()
	for _, p := range get(r.client.Partitions(r.Context(), topic))(r) {
		backups.Damage(r, r.broker.Addr(), r.backup, p)
	}
}

// restoreDamaged replaces the broker, and accepts the loss.
func (r *restorable) restoreDamaged() {
	instant := r.awaitBackup()
	r.broker.Kill()
	r.broker = backups.Restore(r.T, r.broker, r.backup, instant, backups.AcceptingLoss(r, r.backup, instant))
}

func countsOf(group *topology.WindowedGroup[string, string]) *text {
	return group.Count("counts").Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) { return k.Key, fmt.Sprint(n) })
}

func TestAppRefusesAChangelogThatARestoreHasCut(t *testing.T) {
	slow.Test(t)
	for name, count := range map[string]func(*text) *text{
		"table": func(s *text) *text {
			return s.GroupByKey().Count("counts").Stream().MapValues(func(n int64) string { return fmt.Sprint(n) })
		},
		"versions": func(s *text) *text {
			return s.ToVersionedTable("counts", time.Hour).Stream().MapValues(func(letter string) string { return fmt.Sprint(letter[0] - 'a' + 1) })
		},
		"windows":  func(s *text) *text { return countsOf(s.GroupByKey().Window(topology.Tumbling(time.Hour))) },
		"sessions": func(s *text) *text { return countsOf(s.GroupByKey().Window(topology.Session(time.Hour))) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			top := func() *topology.Topology {
				t := topology.New()
				count(t.From(in)).To(out)
				return t
			}
			c := newRestorable(t)
			c.send("ab")
			c.run(top())
			c.damage("shop-counts-changelog")
			c.restoreDamaged()

			c.send("c")
			err := c.try(top())
			c.wantError(err, "shop-counts-changelog")
			c.wantError(err, "leat app reset shop")
			c.reset()
			c.run(top())
			if counts := c.values(out.Name)["k"]; counts[len(counts)-1] != "3" {
				t.Errorf("the counts are %v, and should end with 3", counts)
			}
		})
	}
}

func TestAppTellsItsOwnTrimmingFromALoss(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	input, changelog := client.Partition{Topic: in.Name}, client.Partition{Topic: "shop-counts-changelog"}
	counting := func() *topology.Topology {
		t := topology.New()
		countsOf(t.From(in).GroupByKey().Window(topology.Tumbling(time.Second).Grace(0))).To(out)
		return t
	}
	c := newRestorable(t)
	p := c.start(counting())
	at := int64(0)
	await.True(t, "the app trims its changelog", func() bool {
		at += time.Hour.Milliseconds()
		c.write(input, plan.Record{Timestamp: at, Key: []byte("k"), Value: []byte("c")})
		if p.State() != stream.Running {
			return false
		}
		sealed.Open(p.App).Purge(t.Context())
		return get(c.client.ListOffset(t.Context(), changelog, client.EarliestOffset))(t) > 0
	})
	c.must(p.stop())
	c.restoreTo(c.awaitBackup())
	c.write(input, plan.Record{Timestamp: at, Key: []byte("k"), Value: []byte("d")})
	c.run(counting())

	c.damage(changelog.Topic)
	c.restoreDamaged()
	c.refuses(counting(), changelog.Topic, "--accept-lost-records")
	c.config.AcceptLostRecords = true
	c.run(counting())
	c.config.AcceptLostRecords = false
	c.run(counting())
}

func TestAppRefusesToCountAgainIfARestoreHasLostSomeOffsets(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir := t.TempDir()
	c := &restorable{newCluster(t, brokertest.InMemoryDisk(), backups.To(dir)).create(2, in.Name, out.Name), dir}
	busy, idle := client.Partition{Topic: in.Name}, client.Partition{Topic: in.Name, Partition: 1}
	c.write(idle, plan.Record{Key: []byte("idle"), Value: []byte("x")})
	c.send("ab")
	c.run(joined())
	offsets := c.committed()
	c.damage("__consumer_offsets")
	c.must(c.client.CommitOffsets(c.Context(), "shop", map[client.Partition]client.Offset{busy: offsets[busy]}))
	c.restoreDamaged()

	c.refuses(joined(), "no offsets for [in-1]", "leat app reset shop")
	c.reset()
	c.run(joined())
	if got := c.values(out.Name)["idle"]; got[len(got)-1] != "x" {
		t.Errorf("the idle partition's results are %v, and should end with x", got)
	}
}

func TestAppRefusesAPlanTopicThatARestoreHasCut(t *testing.T) {
	slow.Test(t)
	const changelog = "shop-joined-changelog"
	stateless := func() *topology.Topology { return copied(nil) }
	for name, test := range map[string]struct {
		program     func() *topology.Topology
		lostOffsets bool
		deletes     bool
		want        string
	}{
		"stateless":                 {stateless, false, false, "a b c"},
		"stateless without offsets": {stateless, true, false, "a b a b c"},
		"stateful":                  {joined, false, false, "a ab abc"},
		"stateful without offsets":  {joined, true, true, "a ab a ab abc"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newRestorable(t)
			c.send("ab")
			c.run(test.program())
			c.damage("shop-plan")
			if test.lostOffsets {
				c.damage("__consumer_offsets")
			}
			c.restoreDamaged()
			c.send("c")

			advice := "`leat topic alter shop-plan --unset leat.restore.loss`, and start the app"
			if test.deletes {
				advice += " over with `leat topic delete " + changelog + "`"
			}
			c.planRefuses(test.program(), advice)
			c.refuses(test.program(), "a second time", advice)
			c.must(c.client.AlterConfigs(c.Context(), client.TopicResource("shop-plan"), nil, "leat.restore.loss"))
			if test.deletes {
				c.must(c.client.DeleteTopics(c.Context(), changelog))
			}
			c.run(test.program())
			c.expect(c.values(out.Name), test.want)
		})
	}
}
