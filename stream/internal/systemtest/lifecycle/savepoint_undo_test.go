package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

func TestRestoreUndoesADeploy(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	to := &target{}
	c.config.StateDir = t.TempDir()
	version := func(bad bool) *topology.Topology {
		t := topology.New()
		join := func(a, b string) string { return a + b }
		grouped := t.From(in).GroupByKey()
		options := []topology.TableOption{}
		if bad {
			options = append(options, topology.Migrate(2, strings.ToUpper))
			grouped.Count("added")
		}
		results := grouped.Reduce("joined", join, options...).Stream()
		results.To(out)
		results.ToSink("rows", to)
		return t
	}
	c.send("a")
	c.run(version(false))
	dir := c.save(admin.SaveOptions{})
	if planned := get(admin.Restore(t.Context(), c.config, dir, admin.RestoreOptions{DryRun: true}))(t); len(planned.Warnings) > 0 {
		t.Errorf("directly after the save: %q", planned.Warnings)
	}
	c.send("b")
	c.run(version(true))

	planned := get(admin.Restore(t.Context(), c.config, dir, admin.RestoreOptions{DryRun: true}))(t)
	deletesAdded := slices.ContainsFunc(planned.Deleted, func(topic string) bool { return strings.HasSuffix(topic, "-added-changelog") })
	if !slices.Equal(planned.Outputs, []string{"topic out", "sink rows"}) || !deletesAdded || planned.Moved {
		t.Errorf("the report is %+v", planned)
	}
	c.interrupt(func(ctx context.Context, cfg stream.Config) error {
		_, err := admin.Restore(ctx, cfg, dir, admin.RestoreOptions{})
		return err
	}, func(steps int) {
		if steps > stepsBeforeCommit {
			c.planRefuses(version(true), "a restore of the app is not complete")
		}
	})
	c.send("c")
	c.run(version(false))
	c.expect(c.values(out.Name), "a A Ab ab abc")
	c.expect(valuesIn(to), "a A Ab ab abc")

	c.reset()
	c.restore(dir)
	c.run(version(false))
	c.expect(valuesIn(to), "a A Ab ab abc ab abc")

	input := client.Partition{Topic: in.Name}
	c.must(c.client.DeleteRecords(t.Context(), map[client.Partition]int64{input: c.committed()[input].Offset}))
	c.wantError(c.tryRestore(dir), "--accept-lost-records")
	c.config.AcceptLostRecords = true
	c.restore(dir)
}

func TestRestoreUndoesARescale(t *testing.T) {
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	rescale := func() {
		get(admin.Rescale(t.Context(), get(joined().Build())(t), c.config, admin.RescaleOptions{Partitions: 4, AddToInputs: true}))(t)
	}
	c.send("a")
	c.run(joined())
	dir := c.save(admin.SaveOptions{})
	rescale()
	c.write(client.Partition{Topic: in.Name, Partition: client.PartitionOf([]byte("k"), 4)}, rawRecord("k", "b", 200))
	c.run(joined())
	c.wantError(errors.New(strings.Join(c.restore(dir).Warnings, "\n")), "--rescale 4")
	rescale()
	c.run(joined())
	c.expect(c.values(out.Name), "a ab ab")
}

func TestAppThatReadsItsOutput(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	to := &target{}
	top := func() *topology.Topology {
		t := copied(nil)
		t.From(out).GroupByKey().Reduce("joined", func(a, b string) string { return a + b }).Stream().ToSink("rows", to)
		return t
	}
	run := func(want int) {
		c.until(top(), "the target has the results", func(*process) bool { return len(to.Records()) >= want })
	}
	c.send("a")
	run(1)
	dir := c.save(admin.SaveOptions{})
	c.send("b")
	run(2)
	c.wantError(c.tryRestore(dir), "restore the savepoint on another cluster")
	c = newCluster(t)
	c.restore(dir)
	c.send("b")
	run(3)
	c.expect(valuesIn(to), "a ab ab")
}

func TestDeadLettersWaitAsAtTheSave(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name, "letters")
	top := func(rejected string) *topology.Topology {
		t := topology.New()
		t.From(in).MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
			if strings.Contains(rejected, r.Value) {
				return "", errors.New("rejected")
			}
			return r.Value, nil
		}, topology.OnError(topology.DeadLetter("letters"))).GroupByKey().Reduce("joined", func(a, b string) string { return a + b }).Stream().To(out)
		return t
	}
	redrive := func(c *cluster, want int64, last string) {
		t.Helper()
		if report := get(admin.Redrive(t.Context(), c.config, "letters", admin.RedriveOptions{}))(t); report.Redriven != want {
			t.Fatalf("%d dead letters have waited, want %d", report.Redriven, want)
		}
		c.until(top(""), "the state is "+last, func(*process) bool {
			values := c.values(out.Name)["k"]
			return len(values) > 0 && values[len(values)-1] == last
		})
	}
	c.send("a")
	c.run(top("a"))
	get(admin.Redrive(t.Context(), c.config, "letters", admin.RedriveOptions{Discard: true}))(t)
	c.send("bc")
	c.run(top("b"))
	dir := c.save(admin.SaveOptions{})
	c.send("d")
	c.run(top("d"))
	redrive(c, 2, "cbd")

	c.restore(dir)
	c.restore(dir)
	c.run(top(""))
	redrive(c, 1, "cdb")

	for _, options := range []admin.SaveOptions{{}, {WholeTopics: true}} {
		c.restore(dir)
		other := newCluster(t)
		other.restore(c.save(options))
		other.run(top(""))
		redrive(other, 1, "cdb")
	}
}

type (
	counter struct{ N int }
	raise   struct{}
	raised  struct{}
)

var counters = eventsource.New[counter]("counters").
	Command(func(_ counter, d *eventsource.Decision, _ raise) error { return d.Record(raised{}) }).
	Event(func(c counter, _ raised) counter { return counter{c.N + 1} })

func TestEntitiesAreNotRewound(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, calls := range []bool{false, true} {
		t.Run(fmt.Sprint("calls=", calls), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t).create(1, in.Name, out.Name, "counters-commands", "counters-replies", "counters-events")
			var seen atomic.Int64
			top := func() *topology.Topology {
				t := topology.New()
				eventsource.Add(t, counters)
				t.From(in).MapValues(func(id string) eventsource.Command { return eventsource.Command{ID: id, Data: raise{}} }).To(counters.Commands())
				versions := t.From(counters.Events()).MapValues(func(e eventsource.Event) string { return fmt.Sprint(e.Version) })
				if calls {
					versions = versions.MapValuesAsync("call", func(_ context.Context, r *topology.Record[string, string]) (string, error) {
						seen.Add(1)
						return r.Value, nil
					})
				}
				versions.GroupByKey().Reduce("versions", func(a, b string) string { return a + b }).Stream().To(out)
				return t
			}
			run := func(id string, want int) {
				c.write(client.Partition{Topic: in.Name}, rawRecord("k", id, time.Now().UnixMilli()))
				c.until(top(), "the output is complete", func(*process) bool { return len(c.values(out.Name)["k"]) >= want })
			}
			run("a", 1)
			dir := c.save(admin.SaveOptions{})
			run("b", 2)
			report := c.restore(dir)
			want := "1 12 12 123"
			outputs := []string{"topic out"}
			if calls {
				want, outputs = "1 12 123", nil
			}
			if !slices.Equal(report.Outputs, outputs) || !slices.Contains(report.Kept, "counters-states") {
				t.Errorf("the report is %+v", report)
			}
			run("c", len(strings.Fields(want)))
			c.expect(c.values(out.Name), want)
			if commands := c.values("counters-commands")["k"]; len(commands) != 3 || (calls && seen.Load() != 3) {
				t.Errorf("there were %d calls, and the commands %q", seen.Load(), commands)
			}
		})
	}
}

// The target gets the waiting records after the save, so they count as results since then.
func TestRestoreAnnouncesRecordsThatWaitedForASink(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name)
	to := &switchable{}
	to.down.Store(true)
	c.send("ab")
	c.until(to.topology(), "the input is read", c.hasRead)
	dir := c.save(admin.SaveOptions{})
	to.down.Store(false)
	c.run(to.topology())
	if outputs := c.restore(dir).Outputs; !slices.Equal(outputs, []string{"sink rows"}) {
		t.Errorf("the restore has announced repeats in %q", outputs)
	}
	c.restore(dir)
	c.send("c")
	c.run(to.topology())
	c.expect(valuesIn(&to.target), "a b a b c")
}

// A reset or a restore can delete the manifest. The app must still know that it has written to the target before.
func TestSinkReturnsAfterTheManifestWasDeleted(t *testing.T) {
	slow.Extra(t)
	withoutSink := func() *topology.Topology {
		top := topology.New()
		top.From(in).To(out)
		return top
	}
	for name, startOver := range map[string]func(c *cluster, savepoint string){
		"reset":   func(c *cluster, _ string) { c.reset() },
		"restore": func(c *cluster, savepoint string) { c.restore(savepoint) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t).create(1, in.Name, out.Name)
			to := &target{}
			c.send("a")
			c.run(withoutSink())
			savepoint := c.save(admin.SaveOptions{})
			c.send("b")
			c.run(copied(to))
			startOver(c, savepoint)
			startOver(c, savepoint)
			c.run(withoutSink())
			c.send("c")
			c.run(copied(to))
			c.expect(valuesIn(to), "b c")
		})
	}
}
