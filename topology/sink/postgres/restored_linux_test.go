package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/postgres"
)

func TestSinksConvergeAfterARestore(t *testing.T) {
	slow.Test(t)
	db := database(t)
	backup := t.TempDir()
	b := brokertest.Start(t, brokertest.InMemoryDisk(), backups.To(backup))
	words := topology.NewTopic("words", serde.String, serde.String)
	type row struct {
		Word string `db:",key"`
		Text string
	}
	upsert := func(table string) sink.Target[string, string] {
		return postgres.Upsert(db.URL, table, func(word, text string) row { return row{word, text} }, postgres.CreateTable())
	}
	run := func(confirms bool) error {
		top := topology.New()
		changes := top.From(words)
		table := changes.ToTable("words")
		table.ToSink("all", upsert("everything"))
		table.Filter(func(text string) bool { return text != "old" }).ToSink("filtered", upsert("filtered"))
		changes.ToSink("changes", upsert("changes")) // no table has these rows, so none of them may be deleted
		counts := changes.GroupByKey().Count("counts")
		table.Join(counts, func(text string, n int64) string { return fmt.Sprint(text, "/", n) }).ToSink("joined", upsert("joined"))
		changes.ToTable("recent", topology.TTL(time.Hour)).ToSink("expiring", upsert("expiring"))
		table.Suppress("held", topology.UntilTimeLimit(time.Hour)).ToSink("suppressed", upsert("suppressed"))
		changes.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count("hourly").ToSink("hours", postgres.Upsert(db.URL, "hours",
			func(k topology.WindowedKey[string], n int64) row {
				return row{fmt.Sprint(k.Key, "@", k.StartTime().UTC().Format("2006-01-02T15")), fmt.Sprint(n)}
			}, postgres.CreateTable()))
		plan, err := top.Build()
		must(t, err)
		app, err := stream.New(plan, stream.Config{AppID: "app", Bootstrap: []string{b.Addr()}, Workers: 1, AcceptLostRecords: confirms})
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
		ended := make(chan error, 1)
		go func() { ended <- app.Run(ctx); cancel() }()
		await.True(t, "the app runs", func() bool { return ctx.Err() != nil || app.State() == stream.Running })
		err = app.EndInput(ctx)
		cancel()
		return errors.Join(<-ended, err)
	}
	noon := time.Date(2024, 5, 1, 12, 0, 0, 0, time.UTC)
	send := func(changes ...string) {
		c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
		must(t, err)
		defer c.Close()
		if err := c.CreateTopics(t.Context(), client.NewTopic{Name: words.Name, Partitions: 3, Replication: 1}); !errors.Is(err, client.ErrTopicExists) {
			must(t, err)
		}
		producer, err := c.NewProducer(t.Context(), client.ProducerConfig{})
		must(t, err)
		defer producer.Close()
		topic, err := producer.Topic(t.Context(), words.Name)
		must(t, err)
		for _, change := range changes {
			word, text, hasValue := strings.Cut(change, "=")
			var value []byte
			if hasValue {
				value = []byte(text)
			}
			must(t, topic.Append(client.PartitionOf([]byte(word), 3), noon.UnixMilli(), []byte(word), value, nil))
		}
		must(t, producer.Flush(t.Context()))
	}

	send("kept=1", "changed=old", "deleted=1", "revived=1")
	must(t, run(false))
	send("revived")
	must(t, run(false))
	instant := backups.Await(t, b.Addr())
	send("changed=new", "deleted", "revived=2", "added=1", "other=1", "third=1")
	must(t, run(false))
	backups.Restore(t, b, backup, instant)

	send("later=1")
	const ahead = "[[added 1] [changed new] [kept 1] [other 1] [revived 2] [third 1]]"
	refusal := fmt.Sprint(run(false))
	const swept, resent = "will overwrite its rows with the restored ones, and delete", "will overwrite its rows with the restored ones. Rows"
	for table, fate := range map[string]string{
		"everything": swept, "filtered": swept, "joined": swept, "expiring": resent, "suppressed": resent, "hours": resent, "changes": "keeps",
	} {
		if want := fmt.Sprintf("(table %q) %s", table, fate); !strings.Contains(refusal, want) {
			t.Errorf("the refusal lacks %s: %s", want, refusal)
		}
	}
	db.Expect(t, "SELECT * FROM everything ORDER BY word", ahead)
	must(t, run(true))
	db.Expect(t, "SELECT * FROM everything ORDER BY word", "[[changed old] [deleted 1] [kept 1] [later 1]]")
	db.Expect(t, "SELECT * FROM filtered ORDER BY word", "[[deleted 1] [kept 1] [later 1]]")
	db.Expect(t, "SELECT * FROM joined ORDER BY word", "[[changed old/1] [deleted 1/1] [kept 1/1] [later 1/1]]")
	db.Expect(t, "SELECT * FROM hours WHERE word ~ '^(added|changed)@' ORDER BY word", "[[added@2024-05-01T12 1] [changed@2024-05-01T12 1]]")
	db.Expect(t, "SELECT count(*) FROM changes", "[[7]]")

	send("last=1") // a second sweep would keep only this row
	must(t, run(false))
	db.Expect(t, "SELECT count(*) FROM everything", "[[5]]")
}

func TestSweep(t *testing.T) {
	db := database(t)
	db.Query(t, `CREATE TABLE counts (word varchar(3) PRIMARY KEY, "order" bigint)`)
	target := postgres.Upsert(db.URL, "counts", newCount)
	must(t, write(t, target, 0, record{Key: "a"}, record{Key: "b"}, record{Key: "c"}))
	sweep := func(id string, kept ...record) (int64, error) {
		once := sink.Partition{Topic: partition.Topic, TopicID: id, Number: -1}
		return target.(sink.Sweeper[string, int]).Sweep(t.Context(), once, func(keep func([]record) error) error { return keep(kept) })
	}

	if deleted, err := sweep("first", record{Key: "a"}, record{Key: "too long"}, record{Key: "panic"}, record{Key: "c", Null: true}); deleted != 1 || err != nil {
		t.Errorf("the sweep has deleted %d rows, with the error %v", deleted, err)
	}
	if _, err := sweep("first"); !errors.Is(err, sink.ErrFenced) {
		t.Errorf("a repeated sweep returned %v", err)
	}
	must(t, target.Write(t.Context(), sink.Batch[string, int]{Partition: sink.Partition{Topic: "other"}, To: 1}))
	if _, err := sweep("second"); !errors.Is(err, sink.ErrShared) {
		t.Errorf("the sweep of a shared table returned %v", err)
	}
	db.Expect(t, "SELECT word FROM counts ORDER BY word", "[[a] [c]]")
}
