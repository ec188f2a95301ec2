package lifecycle_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source/file"
)

// Package releases has real recordings. These tests cover what its apps lack, by rewriting today's data in the old formats.

// downgrade makes the app look as if a release with an old manifest format had run it. Format 1 had no copies of tables. sink
// returns a sink's old offset.
func (c *cluster) downgrade(format int, sink func(client.Offset) client.Offset) {
	m := get(plantopic.ReadManifest(c.Context(), c.client, "shop"))(c)
	obsolete := []string{plan.ManifestTopicName("shop")}
	if format == 1 {
		isAdded := func(topic string) bool { return strings.Contains(topic, "-for-") }
		obsolete = append(obsolete, slices.DeleteFunc(m.InternalTopics(), func(topic string) bool { return !isAdded(topic) })...)
		m.Stores = slices.DeleteFunc(m.Stores, func(s manifest.Store) bool { return isAdded(s.Changelog) })
		m.Repartitions = slices.DeleteFunc(m.Repartitions, func(t manifest.Topic) bool { return isAdded(t.Topic) })
	}
	c.must(offline.DeleteTopics(c.Context(), c.client, obsolete...))
	get(offline.CreateTopic(c.Context(), c.client, plantopic.Describe("shop", -1)))(c)
	old := struct {
		Format int `json:"format"`
		manifest.Description
	}{format, m.Description}
	c.must(plantopic.Write(c.Context(), c.client, "shop", "shop", get(json.Marshal(old))(c), time.Now()))

	offsets := c.committed()
	for p, o := range offsets {
		task := get(checkpoint.Decode(o.Metadata))(c).Task
		switch {
		case slices.Contains(obsolete, p.Topic):
			delete(offsets, p)
		case checkpoint.IsCheckpoint(o.Metadata):
			o.Metadata = fmt.Sprintf("leat2:%d:%d:", task.StreamTime, task.Commits)
			offsets[p] = o
		default:
			offsets[p] = sink(o)
		}
	}
	c.must(c.client.CommitOffsets(c.Context(), "shop", offsets))
}

func TestSinksOfOldReleasesRepeatNothing(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	sinks := map[int]func(client.Offset) client.Offset{
		// After a kill, the target is ahead of the offset.
		1: func(client.Offset) client.Offset { return client.Offset{LeaderEpoch: -1} },
		2: func(o client.Offset) client.Offset {
			saved := get(checkpoint.DecodeSink(o.Metadata))(t)
			o.Metadata = fmt.Sprintf(`{"topic":%q,"limit":%d}`, saved.Topic, saved.Limit)
			return o
		},
	}
	for format, sink := range sinks {
		c := newCluster(t).create(1, in.Name)
		to := &target{}
		c.send("ab")
		c.run(copied(to))
		c.downgrade(format, sink)
		c.send("c")
		c.run(copied(to))
		c.expect(valuesIn(to), "a b c")
	}
}

// Today's compiler copies a table that a later sub-topology looks up.
func TestCopyOfATableBeginsWithTheOldRows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	following := func() *topology.Topology {
		t := topology.New()
		links := t.From(in).ToTable("links")
		next := links.Stream().SelectKey(func(target string) string { return target }).Repartition("by-target")
		next.LeftJoinTable(links, func(_, target string, _ bool) string { return target }).To(out)
		return t
	}
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("x")
	c.run(following())
	if m := get(plantopic.ReadManifest(c.Context(), c.client, "shop"))(c); len(m.Stores) != 2 {
		t.Fatalf("the program has no copy: %s", m)
	}
	c.downgrade(1, nil)
	c.write(client.Partition{Topic: in.Name}, plan.Record{Timestamp: 1000, Key: []byte("j"), Value: []byte("k")})
	c.run(following())
	c.expect(c.values(out.Name), "x")
}

// convertUntil starts a program, and interrupts its conversion of the app before a step.
func (c *cluster) convertUntil(step string, t *topology.Topology) {
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	config := c.config
	config.Logger = zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if message == "conversion: "+step {
			cancel()
		}
	}))
	c.must(get(stream.New(get(t.Build())(c), config))(c).Run(ctx))
}

// Before 0.1, a program copied its standard input to a topic.
func TestStandardInputTakesThePlaceOfItsTopic(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	counting := func(pattern string, options ...topology.TableOption) *topology.Topology {
		t := topology.New()
		var lines *topology.Stream[string, string]
		if pattern == "" {
			lines = t.From(in)
		} else {
			lines = t.FromSource(in.Name, file.Lines(pattern))
		}
		lines.GroupBy("together", func(string) string { return "k" }).Reduce("joined", func(a, b string) string { return a + b }, options...).Stream().To(out)
		return t
	}
	for _, old := range []struct {
		format        int
		refusalOfFile string
		isInterrupted bool
	}{
		{1, "the stores would include them twice", false},
		{1, "the stores would include them twice", true},
		{2, "now comes from topic shop-in-source", false},
		{2, "now comes from topic shop-in-source", true},
	} {
		c := newCluster(t).create(1, in.Name, out.Name)
		c.send("a")
		c.run(counting(""))
		c.downgrade(old.format, nil)
		c.wantError(c.try(counting(filepath.Join(t.TempDir(), "lines"))), old.refusalOfFile)

		c.send("b")
		if old.isInterrupted {
			c.convertUntil("setting the offsets", counting(file.Stdin)) // after the line has been copied
		}
		p := program.New("shop", counting(file.Stdin))
		p.Args = []string{"--bootstrap", c.broker.Addr(), "--data-dir", t.TempDir(), "--http=", "--console="}
		p.Stdin = strings.NewReader("c\n")
		p.Stdout = t.Output()
		p.Stderr = t.Output()
		c.must(p.Run(t.Context()))
		c.expect(c.values(out.Name), "a ab abc")
		c.planRefuses(counting(file.Stdin, topology.Version(2)), "has lost its oldest records")
	}
}
