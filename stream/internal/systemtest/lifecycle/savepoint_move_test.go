package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/personal"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink"
)

func rawRecord(key, value string, at int64) plan.Record {
	return plan.Record{Timestamp: at, Key: []byte(key), Value: []byte(value)}
}

// sorted has results that depend on the exact order of records with the same time. Records wait in the sorters of its input and of its
// repartition topic.
func sorted(to *target) *topology.Topology {
	t := topology.New()
	events := t.From(in, topology.Disorder(2*time.Millisecond))
	chain := func(before, value string) string { return before[max(0, len(before)-12):] + " " + value }
	events.GroupByKey().Reduce("by-key", chain).Stream().To(out)
	regrouped := events.GroupBy("regrouped", func(value string) string { return fmt.Sprint("group ", value[len(value)-1]%3) })
	results := regrouped.Reduce("by-group", chain).Stream()
	results.To(out)
	results.ToSink("rows", to)
	return t
}

// feed writes the records with some numbers to both partitions of the input. The second one is behind in time.
func (c *cluster) feed(from, to int) {
	for p := range 2 {
		var records []plan.Record
		for i := from; i < to; i++ {
			records = append(records, rawRecord(fmt.Sprint("key ", p, i%3), fmt.Sprint(p, ".", i), int64(1000+i/10+i*7%3-5*p)))
		}
		c.write(client.Partition{Topic: in.Name, Partition: int32(p)}, records...)
	}
}

// halfway runs sorted until records wait in all sorters, and adds unread input.
func halfway(t *testing.T, to *target) *cluster {
	c := newCluster(t).create(2, in.Name, out.Name)
	c.feed(0, 80)
	c.feed(80, 155)
	c.until(sorted(to), "records wait in the sorters", func(*process) bool {
		inputs, repartitions := 0, 0
		for p, o := range c.committed() {
			n := get(checkpoint.Decode(o.Metadata))(c)
			if p.Topic == in.Name && n.Input.ReadUntil() >= 2*155+4 {
				inputs++
			} else if strings.HasSuffix(p.Topic, "-repartition") && n.Input.Sorter != nil {
				repartitions++
			}
		}
		return inputs == 2 && repartitions > 0 && len(to.Records()) > 0
	})
	c.feed(155, 205)
	return c
}

func TestMoveKeepsTheResults(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	reference := newCluster(t).create(2, in.Name, out.Name)
	want := &target{}
	reference.feed(0, 300)
	reference.run(sorted(want))
	for name, move := range map[string]func(old, c *cluster){
		"with the unread input": func(old, c *cluster) {
			dir := old.save(admin.SaveOptions{Retire: true})
			c.mirror(old, out.Name)
			c.restore(dir)
			c.wantError(c.tryReset(0), "topic in has lost its oldest records")
			accepting := c.config
			accepting.AcceptLostRecords = true
			planned := get(admin.Reset(c.Context(), accepting, admin.ResetOptions{DryRun: true}))(c)
			c.wantError(errors.New(strings.Join(planned.Warnings(), "\n")), "will lack the first records of topic in")
		},
		"with a mirror": func(old, c *cluster) {
			dir := old.save(admin.SaveOptions{Retire: true})
			c.mirror(old, in.Name, out.Name)
			if report := c.restore(dir); !slices.Equal(report.Mirrored, []string{in.Name}) || len(report.Warnings) > 0 {
				c.Errorf("the report is %+v", report)
			}
		},
		"twice": func(old, c *cluster) {
			between := newCluster(c.T)
			between.restore(old.save(admin.SaveOptions{Retire: true, WholeCluster: true}))
			c.restore(between.save(admin.SaveOptions{Retire: true, WholeTopics: true}))
		},
		"with interruptions": func(old, c *cluster) {
			dir := c.TempDir()
			save := func(ctx context.Context, cfg stream.Config) error {
				_, err := admin.Save(ctx, cfg, dir, admin.SaveOptions{Retire: true, WholeTopics: true})
				return err
			}
			old.interrupt(save, func(int) { c.wantError(c.tryRestore(dir), "there is no complete savepoint") })
			c.wantError(save(c.Context(), old.config), "has another savepoint")
			c.interrupt(func(ctx context.Context, cfg stream.Config) error {
				_, err := admin.Restore(ctx, cfg, dir, admin.RestoreOptions{})
				return err
			}, func(steps int) {
				if steps > stepsBeforeCommit {
					c.refuses(sorted(&target{}), "`leat app restore "+dir+"` again")
				}
			})
			if !c.restore(dir).Repeated {
				c.Error("a second restore has done something")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			to := &target{}
			old, c := halfway(t, to), newCluster(t)
			move(old, c)
			old.refuses(sorted(to), "has moved to another cluster")
			c.feed(205, 300)
			c.run(sorted(to))
			c.same("the output", c.values(out.Name), reference.values(out.Name))
			c.same("the target", valuesIn(to), valuesIn(want))
		})
	}
}

// The rescale leaves unread records of the new task in the first partition.
func TestMoveAfterARescale(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	old, c := newCluster(t).create(1, in.Name, out.Name), newCluster(t)
	want := map[string][]string{}
	round := func(to *cluster, value string, partitions int32) {
		for _, key := range strings.Fields("a b c d e f") {
			to.write(client.Partition{Topic: in.Name, Partition: client.PartitionOf([]byte(key), partitions)}, rawRecord(key, value, 1))
			want[key] = append(want[key], "123"[:len(want[key])+1])
		}
	}
	round(old, "1", 1)
	old.run(joined())
	round(old, "2", 1)
	get(admin.Rescale(t.Context(), get(joined().Build())(t), old.config, admin.RescaleOptions{Partitions: 2, AddToInputs: true}))(t)
	c.restore(old.save(admin.SaveOptions{Retire: true, Topics: []string{out.Name}}))
	round(c, "3", 2)
	c.run(joined())
	c.same("the output", c.values(out.Name), want)
}

// forgetful is a target that stores a batch but loses its answer, and is down from then on.
type forgetful struct {
	switchable
	loses atomic.Bool
}

func (f *forgetful) Write(ctx context.Context, b sink.Batch[string, string]) error {
	err := f.target.Write(ctx, b)
	if len(b.Records) > 0 && f.loses.CompareAndSwap(true, false) {
		f.down.Store(true)
		return errDown
	}
	return err
}

func TestSinkGetsEachRecordOnceInAMove(t *testing.T) {
	t.Parallel()
	old := newCluster(t).create(1, in.Name)
	between := newCluster(t)
	c := newCluster(t)
	to := &forgetful{}
	top := func() *topology.Topology {
		t := topology.New()
		t.From(in).ToSink("rows", to)
		return t
	}
	old.send("ab")
	old.run(top())
	to.loses.Store(true)
	old.send("cd")
	old.until(top(), "the target is down", func(*process) bool { return to.down.Load() })
	old.send("ef")
	old.until(top(), "the input is read", old.hasRead)
	between.restore(old.save(admin.SaveOptions{Retire: true}))
	c.restore(between.save(admin.SaveOptions{Retire: true}))
	c.send("g")

	c.refuses(copied(&target{}), "it is another database", "--accept-lost-records")
	to.down.Store(false)
	c.run(top())
	c.expect(valuesIn(&to.target), "a b c d e f g")
}

func TestWrongMirrorsAreRefused(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	old := newCluster(t).create(1, in.Name, out.Name)
	old.send("abc")
	old.run(joined())
	old.send("de")
	dir := old.save(admin.SaveOptions{Retire: true})
	for letters, want := range map[string]string{
		"abcd": "lacks the last record", "abce": "not an exact copy", "de": "not an exact copy", "abcdcde": "not an exact copy", "abcdede": "more than once",
	} {
		c := newCluster(t).create(1, in.Name)
		c.send(letters)
		err := c.tryRestore(dir)
		c.wantError(err, want)
		c.wantError(err, "`leat topic delete in`")
		if topics := get(c.client.Topics(t.Context(), "shop-plan", out.Name))(t); len(topics) > 0 {
			t.Errorf("the refused restore has created %v", topics)
		}
		c.must(c.client.DeleteTopics(t.Context(), in.Name))
		c.restore(dir)
		c.run(joined())
		c.expect(c.values(out.Name), "abcd abcde")
	}
}

func TestRefusalsOfAMove(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	old := newCluster(t).create(1, in.Name, out.Name)
	c := newCluster(t).create(1, in.Name, out.Name)
	save := func(dir string) error {
		_, err := admin.Save(t.Context(), old.config, dir, admin.SaveOptions{})
		return err
	}
	if err := save(t.TempDir()); !errors.Is(err, stream.ErrNoApp) {
		t.Errorf("before the first start: %v", err)
	}
	old.send("a")
	old.until(joined(), "the input is read", func(p *process) bool {
		read := old.hasRead(p)
		if read {
			_, err := admin.Save(t.Context(), old.config, t.TempDir(), admin.SaveOptions{Retire: true})
			old.wantError(err, "the app is running")
		}
		return read
	})
	earlier := old.save(admin.SaveOptions{})
	old.send("b")
	old.wantError(save(earlier), "has another savepoint")
	dir := old.save(admin.SaveOptions{Retire: true})

	for _, name := range get(filepath.Glob(filepath.Join(dir, "*")))(t) {
		content := get(os.ReadFile(name))(t)
		content[len(content)/2] ^= 1
		c.must(os.WriteFile(name, content, 0o600))
		c.wantError(c.tryRestore(dir), filepath.Base(name)+" does not match its checksum")
		content[len(content)/2] ^= 1
		c.must(os.WriteFile(name, content, 0o600))
	}

	c.run(joined())
	c.wantError(c.tryRestore(dir), "run `leat app reset shop` first")
	c.reset()
	c.must(c.client.AlterConfigs(t.Context(), client.TopicResource(in.Name), map[string]string{"retention.ms": "1000"}))
	c.wantError(c.tryRestore(dir), "topic in has retention.ms=1000")
	c.must(c.client.AlterConfigs(t.Context(), client.TopicResource(in.Name), map[string]string{"retention.ms": "-1"}))
	c.restore(dir)
	c.run(joined())
	c.expect(c.values(out.Name), "ab")

	old.planRefuses(joined(), "undo the move with `leat app restore "+dir+"`")
	old.restore(dir)
	old.run(joined())
	old.expect(old.values(out.Name), "a ab")
}

func TestVaultMovesWithoutErasedKeys(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	old, c := newCluster(t).create(1, in.Name, out.Name), newCluster(t)
	old.run(joined())
	open := func(c *cluster) *personal.Vault {
		v := get(personal.OpenVault(t.Context(), c.config, "keys"))(t)
		t.Cleanup(v.Close)
		return v
	}
	v := open(old)
	ada := get(v.Seal(t.Context(), "ada", "Ada"))(t)
	alan := get(v.Seal(t.Context(), "alan", "Alan"))(t)
	old.must(v.Erase(t.Context(), "alan"))
	dir := t.TempDir()
	report := get(admin.Save(t.Context(), old.config, dir, admin.SaveOptions{}))(t)
	old.wantError(errors.New(strings.Join(report.Warnings, "\n")), "has the keys of vault keys, and erasure cannot reach them")

	c.restore(dir)
	for key := range c.values("keys") {
		if strings.HasPrefix(key, "key/") && strings.HasSuffix(key, "/alan") {
			t.Error("the savepoint has an erased key")
		}
	}
	moved := open(c)
	if _, err := moved.Open(t.Context(), alan); !errors.Is(err, personal.ErrErased) || get(moved.Open(t.Context(), ada))(t) != "Ada" {
		t.Errorf("after the move: %v", err)
	}

	old.must(v.Erase(t.Context(), "ada"))
	old.restore(dir)
	if _, err := open(old).Open(t.Context(), ada); !errors.Is(err, personal.ErrErased) {
		t.Errorf("after a restore on the same cluster: %v", err)
	}
}
