package corpus_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/tool/cli"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream"
	streamcli "github.com/leatlog/leat/stream/cli"
	"github.com/leatlog/leat/stream/console"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// leat runs a command and returns its output.
func leat(t *testing.T, input string, args ...string) string {
	t.Helper()
	root := &cobra.Command{Use: "leat"}
	root.AddCommand(cli.Commands(streamcli.Apps{})...)
	var out strings.Builder
	root.SetOut(&out)
	root.SetIn(strings.NewReader(input))
	root.SetArgs(args)
	must(t, root.ExecuteContext(t.Context()))
	return out.String()
}

// parse returns the records in the lines of "leat consume --json", by partition.
func parse(t *testing.T, lines string) map[int][]record.Record {
	t.Helper()
	records := map[int][]record.Record{}
	for line := range strings.Lines(lines) {
		r, partition, err := inspect.ParseJSON([]byte(line), 0)
		must(t, err)
		var position struct{ Offset int64 }
		must(t, json.Unmarshal([]byte(line), &position))
		r.Offset = position.Offset
		records[int(partition)] = append(records[int(partition)], r)
	}
	return records
}

func (c *cluster) consume(topic string) map[int][]record.Record {
	return parse(c.t, leat(c.t, "", "consume", topic, "--until-end", "--json", "--bootstrap", c.Addr()))
}

// hasCorpus checks that records are those of the corpus, with their offsets.
func (c *cluster) hasCorpus(records map[int][]record.Record) {
	c.t.Helper()
	for p, l := range c.logs {
		if digest(records[p]) != digest(l.records) {
			c.t.Errorf("%s: got %d of %d records, or other ones", l.name, len(records[p]), len(l.records))
		}
		for i := range min(len(records[p]), len(l.records)) {
			if digest(records[p][i:i+1]) != digest(l.records[i:i+1]) {
				c.t.Fatalf("%s: the first difference is\n%.600s, want\n%.600s", l.name, fmt.Sprint(records[p][i]), fmt.Sprint(l.records[i]))
			}
		}
	}
}

// rows returns the last value of each key that is not deleted.
func rows(records []record.Record) map[string][]byte {
	rows := map[string][]byte{}
	for _, r := range records {
		if r.Value == nil {
			delete(rows, string(r.Key))
		} else if r.Key != nil {
			rows[string(r.Key)] = r.Value
		}
	}
	return rows
}

// run runs a program and returns its output.
func (c *cluster) run(app string, top *topology.Topology, args ...string) string {
	c.t.Helper()
	var out, log bytes.Buffer
	p := program.New(app, top)
	p.Args = append(args, "--bootstrap", c.Addr(), "--data-dir", c.t.TempDir(), "--http", "")
	p.Stdout = &out
	p.Stderr = &log
	ctx, cancel := context.WithTimeout(c.t.Context(), await.Timeout)
	defer cancel()
	if err := p.Run(ctx); err != nil || ctx.Err() != nil {
		c.t.Fatalf("%v, %v\n%s", err, ctx.Err(), &log)
	}
	return out.String()
}

func topic(name string) topology.Topic[string, []byte] {
	return topology.NewTopic(name, serde.String, serde.Bytes)
}

func TestConsume(t *testing.T) {
	t.Parallel()
	c := serve(t, compacted("corpus"))
	c.hasCorpus(c.consume("corpus"))
}

func TestLogDump(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := serve(t, compacted("corpus"))
	for p, l := range c.logs {
		dumped := map[int64]string{}
		for line := range strings.Lines(leat(t, "", "log", "dump", "--json", c.segment("corpus", p))) {
			var r struct {
				Offset     *int64
				Key, Value any
			}
			must(t, json.Unmarshal([]byte(line), &r))
			if r.Offset != nil {
				dumped[*r.Offset] = fmt.Sprint(r.Key, r.Value)
			}
		}
		for _, r := range l.records {
			got, ok := dumped[r.Offset]
			lacksValue := utf8.Valid(r.Value) && !strings.Contains(got, string(r.Value))
			if !ok || !strings.Contains(got, string(r.Key)) || lacksValue {
				t.Fatalf("%s: offset %d is dumped as %.100q", l.name, r.Offset, got)
			}
		}
	}
}

func TestConsole(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := serve(t, compacted("corpus"))
	top := topology.New()
	top.From(topic("corpus")).To(topic("copy"))
	plan, err := top.Build()
	must(t, err)
	pages, err := console.New(plan, stream.Config{AppID: "app", Bootstrap: []string{c.Addr()}}, console.Options{NoLogin: true})
	must(t, err)
	server := httptest.NewServer(pages)
	defer server.Close()
	defer pages.Close()
	get := func(path string) []byte {
		answer, err := http.Get(server.URL + "/api/topics/corpus" + path)
		must(t, err)
		body, err := io.ReadAll(answer.Body)
		must(t, errors.Join(err, answer.Body.Close()))
		return body
	}
	c.hasCorpus(parse(t, string(get("/download"))))

	// Pages have shortened values, and begin with the newest record.
	for p, l := range c.logs {
		left := l.records
		for cursor, more := "", true; more; more = cursor != "" {
			var page struct {
				Records []struct{ Offset int64 }
				Cursor  string
			}
			must(t, json.Unmarshal(get(fmt.Sprintf("?order=newest&partition=%d&cursor=%s", p, url.QueryEscape(cursor))), &page))
			for _, r := range page.Records {
				if len(left) == 0 || r.Offset != left[len(left)-1].Offset {
					t.Fatalf("%s: unexpected offset %d with %d records left", l.name, r.Offset, len(left))
				}
				left = left[:len(left)-1]
			}
			cursor = page.Cursor
		}
		if len(left) > 0 {
			t.Errorf("%s: the pages lack %d records", l.name, len(left))
		}
	}
}

func TestSearchByTime(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := serve(t, compacted("corpus"))
	for p, l := range c.logs {
		var all []record.Record // the search also finds aborted records
		for _, r := range decode(l.data) {
			if !r.Attrs.IsControl() {
				all = append(all, record.Record{Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli()})
			}
		}
		for _, b := range l.batches {
			at := b.MaxTimestamp() - 1
			i := slices.IndexFunc(all, func(r record.Record) bool { return r.Timestamp >= at })
			if b.IsControl() || i < 0 {
				continue
			}
			if got, err := c.client.ListOffset(t.Context(), c.partitions("corpus")[p], at); err != nil || got != all[i].Offset {
				t.Errorf("%s: time %d is at offset %d, want %d: %v", l.name, at, got, all[i].Offset, err)
			}
		}
	}
}

// Compaction leaves one record of each key, whoever has written the others.
func TestCompaction(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := serve(t, compacted("corpus", "segment.ms", "1", "min.cleanable.dirty.ratio", "0"))
	await.True(t, "each key has one record", func() bool {
		for p := range c.logs { // a new segment lets the broker compact the old one
			leat(t, "roll:segment\n", "produce", "corpus", "--partition", fmt.Sprint(p), "--key-separator", ":", "--bootstrap", c.Addr())
		}
		done := true
		for p, records := range c.consume("corpus") {
			records = slices.DeleteFunc(records, func(r record.Record) bool { return r.Key == nil || string(r.Key) == "roll" })
			if !maps.EqualFunc(rows(records), rows(c.logs[p].records), bytes.Equal) {
				t.Fatalf("%s: compaction has changed the rows", c.logs[p].name)
			}
			seen := map[string]bool{}
			for _, r := range records {
				done = done && !seen[string(r.Key)]
				seen[string(r.Key)] = true
			}
		}
		return done
	})
}

func TestAppAndReplay(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := serve(t, compacted("corpus"))
	hash := func(value []byte) string { return fmt.Sprintf("%x", sha256.Sum256(value)) }
	build := func() *topology.Topology {
		top := topology.New()
		in := top.From(topic("corpus"))
		in.To(topology.NewTopic("copy", serde.String, serde.Bytes, topology.Partitions(1), topology.WithoutTimeHeader()))
		in.Filter(func(value []byte) bool { return len(value) > 0 }).MapValues(hash).To(topology.NewTopic("hashes", serde.String, serde.String))
		return top
	}
	must(t, c.client.CreateTopics(t.Context(), client.NewTopic{Name: "copy", Partitions: 1, Replication: 1, Config: map[string]string{"max.message.bytes": "4000000"}}))
	var want, wantHashes, got, gotHashes []string
	for _, l := range c.logs {
		for _, r := range l.records {
			r.Offset = 0
			want = append(want, digest([]record.Record{r}))
			if len(r.Value) > 0 {
				wantHashes = append(wantHashes, hash(r.Value))
			}
		}
	}
	same := func(reader string, got, want []string) {
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s has read %d of %d records, or other ones", reader, len(got), len(want))
		}
	}

	c.run("app", build(), "--until-end")
	for _, r := range c.consume("copy")[0] {
		r.Offset = 0
		got = append(got, digest([]record.Record{r}))
	}
	same("the app", got, want)

	for line := range strings.Lines(c.run("app", build(), "--replay", "start..end", "--replay-topics", "hashes")) {
		gotHashes = append(gotHashes, strings.Trim(line[strings.LastIndex(line, "\t"):], "\t\"\n"))
	}
	same("the replay", gotHashes, wantHashes)
}

// lendOffsets gives an app the offsets and checkpoints that a stateless app has committed in all partitions of input. An
// app refuses a changelog that has no offsets.
func (c *cluster) lendOffsets(app, input string) {
	c.t.Helper()
	for p := range c.logs {
		leat(c.t, "first\n", "produce", input, "--partition", fmt.Sprint(p), "--bootstrap", c.Addr())
	}
	top := topology.New()
	top.From(topic(input)).To(topic("lender-output"))
	c.run("lender", top, "--until-end")
	offsets, err := c.client.CommittedOffsets(c.t.Context(), "lender", c.partitions(input))
	must(c.t, err)
	must(c.t, c.client.CommitOffsets(c.t.Context(), app, offsets))
}

func TestGlobalTableAndRestore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := serve(t, compacted("corpus"), compacted("app-rows-changelog"))
	must(t, c.client.CreateTopics(t.Context(), client.NewTopic{Name: "in", Partitions: int32(len(c.logs)), Replication: 1},
		client.NewTopic{Name: "keys", Partitions: 1, Replication: 1}, client.NewTopic{Name: "joined", Partitions: 1, Replication: 1}))
	c.lendOffsets("app", "in")
	top := topology.New()
	global := top.Global(topic("corpus"))
	restored := top.From(topic("in")).ToTable("rows")
	in := top.From(topic("keys"))
	describe := func(row []byte, found bool) string { return fmt.Sprintf("%v %x", found, sha256.Sum256(row)) }
	joined := topology.NewTopic("joined", serde.String, serde.String)
	in.LeftJoinGlobal(global, func(key []byte) string { return string(key) }, func(_, row []byte, found bool) string { return describe(row, found) }).To(joined)
	plan, err := top.Build()
	must(t, err)
	config := stream.Config{AppID: "app", Bootstrap: []string{c.Addr()}, StateDir: t.TempDir(), OnError: func(err error) { t.Log(err) }}
	app, err := stream.New(plan, config)
	must(t, err)
	ended := make(chan error, 1)
	go func() { ended <- app.Run(t.Context()) }()
	t.Cleanup(func() { must(t, <-ended) })
	await.True(t, "the app runs", func() bool { return app.State() == stream.Running || len(ended) > 0 })

	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	lookups := map[string]string{}
	for p, l := range c.logs {
		want := rows(l.records)
		for _, r := range l.records {
			row, exists := want[string(r.Key)]
			if r.Key == nil {
				continue
			}
			lookups[string(r.Key)] = describe(row, exists)
			// A store takes the first bytes of a row for its time, so it cannot show a shorter one.
			const timeSize = 8
			if exists && len(row) < timeSize {
				continue
			}
			got, found, err := app.Table(restored).Get(ctx, string(r.Key), stream.InPartition(int32(p)))
			wrongValue := err == nil && exists && !bytes.Equal(got, row[timeSize:])
			if err != nil || found != exists || wrongValue {
				t.Fatalf("%s: the restored table has %.50q for key %s, want %.50q: %v", l.name, got, r.Key, row, err)
			}
		}
	}

	var keys strings.Builder
	for key := range lookups {
		fmt.Fprintf(&keys, "%s:%[1]s\n", key)
	}
	leat(t, keys.String(), "produce", "keys", "--key-separator", ":", "--bootstrap", c.Addr())
	for r, err := range stream.Read(ctx, config, joined) {
		must(t, err)
		if r.Value != lookups[r.Key] {
			t.Fatalf("the global table has %s for key %s, want %s", r.Value, r.Key, lookups[r.Key])
		}
		delete(lookups, r.Key)
		if len(lookups) == 0 {
			break
		}
	}
	must(t, ctx.Err())
}
