package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/topology"
)

// stepsBeforeCommit is the number of steps that a command logs before its commit.
const stepsBeforeCommit = 2

// command runs a maintenance command.
type command func(context.Context, stream.Config) error

// freeze runs a command, and calls meanwhile when it logs a step. At that point the command has just confirmed that it
// owns its operation. freeze reports whether there was such a step.
func (c *cluster) freeze(do command, step int, meanwhile func(cancel func())) (wasFrozen bool, err error) {
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	cfg := c.config
	cfg.Logger = zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, level zerolog.Level, message string) {
		if level != zerolog.InfoLevel {
			return
		}
		step--
		if step == 0 {
			c.Logf("frozen at %q", message)
			meanwhile(cancel)
		}
	}))
	err = do(ctx, cfg)
	return step <= 0, err
}

// abortAt interrupts a command at a step.
func (c *cluster) abortAt(do command, step int) {
	c.Helper()
	if _, err := c.freeze(do, step, func(cancel func()) { cancel() }); !errors.Is(err, context.Canceled) {
		c.Fatalf("the interrupted command has ended with %v", err)
	}
}

func resetting(ctx context.Context, cfg stream.Config) error {
	_, err := admin.Reset(ctx, cfg, admin.ResetOptions{})
	return err
}

func pruning(ctx context.Context, cfg stream.Config) error {
	_, err := admin.Prune(ctx, cfg, admin.PruneOptions{IncludeRecent: true})
	return err
}

func restoring(dir string) command {
	return func(ctx context.Context, cfg stream.Config) error {
		_, err := admin.Restore(ctx, cfg, dir, admin.RestoreOptions{})
		return err
	}
}

// spread is like joined, but has a repartition topic with each of the names.
func spread(first string, more ...string) *topology.Topology {
	t := topology.New()
	letters := t.From(in)
	letters.Repartition(first).GroupByKey().Reduce("joined", func(a, b string) string { return a + b }).Stream().To(out)
	for _, name := range more {
		letters.Repartition(name).Peek(func(string) {})
	}
	return t
}

// Each command freezes at each of its steps. For the process that starts then, this is the same as if the command had been
// killed. The command wakes up after that process has stopped again, when no group member is in its way.
func TestCommandsFreezeAtEveryStep(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	program := func() *topology.Topology { return spread("again", "extra") }
	const undisturbed = "a ab abc"
	for name, test := range map[string]struct {
		prepare func(c *cluster, savepoint string) command
		// committed is the output if the command has committed.
		committed string
		// riskiest is the only step that is tried unless slow tests are enabled.
		riskiest int
	}{
		"reset":   {func(*cluster, string) command { return resetting }, "a ab a ab abc", 5},
		"restore": {func(_ *cluster, dir string) command { return restoring(dir) }, "a ab ab abc", 4},
		"rescale": {func(c *cluster, _ string) command {
			return func(ctx context.Context, cfg stream.Config) error {
				_, err := admin.Rescale(ctx, get(program().Build())(c), cfg, admin.RescaleOptions{Partitions: 3})
				return err
			}
		}, undisturbed, 7},
		"prune": {func(c *cluster, _ string) command {
			c.run(spread("again"))
			return pruning
		}, undisturbed, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for step := slow.Size(test.riskiest, 1); step <= slow.Size(test.riskiest, 100); step++ {
				c := newCluster(t).create(1, in.Name, out.Name)
				sealed.Edit(&c.config).OwnerTimeout = time.Millisecond
				c.config.AcceptDuplicatesIn = []string{"extra.peek"}
				c.send("a")
				c.run(program())
				dir := c.save(admin.SaveOptions{})
				c.send("b")
				c.run(program())
				want := undisturbed
				if step > stepsBeforeCommit {
					want = test.committed
				}
				var before string
				wasFrozen, err := c.freeze(test.prepare(c, dir), step, func(func()) {
					if name == "restore" && step > stepsBeforeCommit { // a process can't finish a restore
						c.restore(dir)
					}
					c.send("c")
					c.run(program())
					c.expect(c.values(out.Name), want)
					before = c.fingerprint()
				})
				if !errors.Is(err, transition.ErrConflict) {
					c.must(err)
				}
				if !wasFrozen {
					if step <= test.riskiest {
						t.Fatalf("the command has no step %d", step)
					}
					return
				}
				if after := c.fingerprint(); after != before {
					t.Fatalf("the command has changed the app after it woke up:\n%s\n%s", before, after)
				}
				c.send("d")
				c.run(program())
				c.expect(c.values(out.Name), want+" abcd")
			}
		})
	}
}

// fingerprint describes the app's generation and offsets, and the IDs and contents of the topics that hold its data.
func (c *cluster) fingerprint() string {
	h := get(plantopic.ReadHistory(c.Context(), c.client, "shop"))(c)
	topics := map[string]string{}
	for name, topic := range get(c.client.Topics(c.Context(), h.Manifest.InternalTopics()...))(c) {
		topics[name] = fmt.Sprintf("%x %d %q", topic.ID, len(topic.Partitions), c.values(name))
	}
	consumed := get(plantopic.ConsumedID(c.Context(), c.client, "shop", in.Name))(c)
	life := get(plantopic.ReadLife(c.Context(), c.client, "shop"))(c)
	return fmt.Sprint(h.Record.Generation, h.Record.Operation, consumed, life.Intent, c.committed(), topics)
}

func TestResetDoesNotWaitForAKilledResetsTransaction(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(joined())
	c.abortAt(resetting, stepsBeforeCommit+2)
	cfg := client.ProducerConfig{TransactionalID: plan.TransactionalID("shop", "operation"), TransactionTimeout: 10 * time.Minute}
	killed := get(c.client.NewProducer(t.Context(), cfg))(c)
	defer killed.Close()
	c.must(killed.SetOffsets(t.Context(), "shop", map[client.Partition]client.Offset{{Topic: in.Name}: {LeaderEpoch: -1}}))

	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	c.must(resetting(ctx, c.config))
	c.run(joined())
	c.expect(c.values(out.Name), "a a")
}

func TestRestoreAsksToFinishAReset(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(joined())
	dir := c.save(admin.SaveOptions{})
	c.abortAt(resetting, stepsBeforeCommit+2)
	c.wantError(c.tryRestore(dir), "run `leat app reset shop` again")
	c.reset()
	c.restore(dir)
	c.send("b")
	c.run(joined())
	c.expect(c.values(out.Name), "a ab")
}

func TestProcessWaitsForALiveCommand(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(joined())
	sealed.Edit(&c.config).OwnerTimeout = time.Hour
	var p *process
	_, err := c.freeze(resetting, stepsBeforeCommit+2, func(func()) {
		p = c.start(joined())
		await.True(t, "the command sends a heartbeat", func() bool {
			heartbeats, _, err := plantopic.Values(t.Context(), c.client, "shop", plantopic.HeartbeatKey("shop"), 0)
			return err == nil && len(heartbeats) > 0
		})
	})
	c.must(err)
	await.True(t, "the app has started over", func() bool { return len(c.values(out.Name)["k"]) == 2 })
	c.must(p.stop())
}

func TestPruneRightAfterARestore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(spread("again", "extra"))
	c.run(spread("again"))
	c.must(restoring(c.save(admin.SaveOptions{}))(t.Context(), c.config))
	hasUnusedTopic := func() bool { return len(get(c.client.Topics(t.Context(), "shop-extra-repartition"))(c)) > 0 }

	c.abortAt(pruning, stepsBeforeCommit+1)
	if !hasUnusedTopic() {
		t.Fatal("the interrupted prune has no work left")
	}
	c.wantError(resetting(t.Context(), c.config), "run `leat app prune shop` again")
	c.send("b")
	c.run(spread("again"))
	c.expect(c.values(out.Name), "a ab")
	if hasUnusedTopic() {
		t.Error("the start hasn't finished the prune")
	}
}

func TestWaysOutOfARestoreWithoutItsSavepoint(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(joined())
	other := c.save(admin.SaveOptions{})
	c.send("b")
	for _, wayOut := range []command{restoring(other), resetting} {
		dir := c.save(admin.SaveOptions{})
		c.abortAt(restoring(dir), stepsBeforeCommit+3) // the changelog is deleted
		c.must(os.RemoveAll(dir))
		c.refuses(joined(), "restore another one", "`leat app reset`")
		c.must(wayOut(t.Context(), c.config))
		c.run(joined())
	}
	c.expect(c.values(out.Name), "a ab a ab")
}

// The second app may start just before the restore ends. Whoever finishes the restore must then leave that app alone.
func TestInterruptedRestoreOfTwoApps(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	old := newCluster(t).create(1, in.Name, out.Name)
	old.send("a")
	old.run(joined())
	old.forApp("second").run(joined())
	dir := old.save(admin.SaveOptions{Retire: true, Apps: []string{"second"}})

	c := newCluster(t)
	for step := 1; ; step++ {
		c.abortAt(restoring(dir), step)
		h := get(plantopic.ReadHistory(t.Context(), c.client, "second"))(t)
		if h.Manifest != nil && h.Unfinished.Kind == "" {
			break
		}
		if strings.Contains(string(get(plantopic.ReadHistory(t.Context(), c.client, "shop"))(t).Unfinished.Detail), "manifests") {
			step = 2 // the copy is complete, so the next attempt has only three steps
		}
	}
	c.send("b")
	c.forApp("second").run(joined())
	c.restore(dir)
	c.run(joined())
	c.send("c")
	c.forApp("second").run(joined())
	c.expect(c.values(out.Name), "ab ab abc")
}

// The markers of 0.1 count until the app's first commit, and stay in the plan topic.
func TestMarkersOfVersion01(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	records := map[string]string{
		"shop":           `{"format":2,"app":"shop","resetting":true}`,
		"shop/savepoint": `{"state":"retired","dir":"d"}`,
		"shop/formats":   `{"format":2,"app":"shop"}`,
	}
	refusals := map[string]string{"shop": "was interrupted in a reset", "shop/savepoint": "undo the move with `leat app restore d`"}
	for key, refusal := range refusals {
		c := newCluster(t).create(1, in.Name, out.Name)
		get(offline.CreateTopic(t.Context(), c.client, plantopic.Describe("shop", -1)))(t)
		c.must(plantopic.Write(t.Context(), c.client, "shop", key, []byte(records[key]), time.Now()))
		c.send("a")
		c.wantError(c.try(joined()), refusal)
		if written := c.read(client.Partition{Topic: "shop-plan"}); len(written) != 1 {
			t.Errorf("after the refusal of %s, the plan topic has %d records", key, len(written))
		}
	}

	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(joined())
	for key, value := range records {
		c.must(plantopic.Write(t.Context(), c.client, "shop", key, []byte(value), time.Now()))
	}
	c.send("b")
	c.run(joined())
	c.expect(c.values(out.Name), "a ab")
	if index := get(os.ReadFile(filepath.Join(c.save(admin.SaveOptions{}), "savepoint.json")))(t); strings.Contains(string(index), "shop/formats") {
		t.Errorf("the savepoint has a marker of 0.1:\n%s", index)
	}
}

func TestAbandonedRebuildOfVersion01IsRemoved(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const id = "0123abcd"
	abandoned := plan.RebuildApp("shop", id)
	c := newCluster(t).create(1, in.Name, out.Name, abandoned+"-plan", abandoned+"-joined-changelog")
	c.must(plantopic.Write(t.Context(), c.client, abandoned, abandoned, []byte(`{"format":2}`), time.Now()))
	c.send("a")
	c.run(joined())
	c.must(rebuild.Remove(t.Context(), c.client, "shop", id))
	await.True(t, "only the app's topics are left", func() bool {
		names := get(c.client.TopicNames(t.Context()))(t)
		return !strings.Contains(fmt.Sprint(names), id) && slices.Contains(names, "shop-joined-changelog")
	})
}
