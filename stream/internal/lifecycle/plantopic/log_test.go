package plantopic_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

func TestLogHasOneWinnerEvenAfterCompaction(t *testing.T) {
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("log.cleaner.backoff.ms", "20"))
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	check(err)
	defer c.Close()
	topic := plantopic.Describe("app", 1)
	topic.Config["segment.ms"] = "1"
	topic.Config["min.cleanable.dirty.ratio"] = "0"
	check(c.CreateTopics(ctx, topic))

	frozen := plantopic.NewLog(c, "app")
	writers := map[string]*plantopic.Log{"a": plantopic.NewLog(c, "app"), "b": plantopic.NewLog(c, "app"), "c": plantopic.NewLog(c, "app")}
	var revision int64
	await.True(t, "compaction removes the first revision", func() bool {
		revision++
		var winner atomic.Value
		var racing sync.WaitGroup
		for name, log := range writers {
			racing.Go(func() {
				err := log.Swap(ctx, transition.Record{Revision: revision, Program: name})
				if isFirstWin := err == nil && winner.Swap(name) == nil; !isFirstWin && !errors.Is(err, transition.ErrConflict) {
					t.Errorf("revision %d: writer %s has lost with the error %v", revision, name, err)
				}
			})
		}
		racing.Wait()
		isCompacted := true
		check(c.ReadRange(ctx, client.Partition{Topic: topic.Name}, 0, 1, false, func(*plan.Record) error {
			isCompacted = false
			return nil
		}))
		if err := frozen.Swap(ctx, transition.Record{Revision: 1, Program: "frozen"}); !errors.Is(err, transition.ErrConflict) {
			t.Fatalf("at revision %d, a late write of revision 1 returns %v", revision, err)
		}
		current, err := plantopic.NewLog(c, "app").Read(ctx)
		if err != nil || current.Revision != revision || current.Program != winner.Load() {
			t.Fatalf("%v has won revision %d, but a new reader finds %+v, error %v", winner.Load(), revision, current, err)
		}
		return isCompacted
	})
}

func TestUnreadablyLargeManifestIsNotWritten(t *testing.T) {
	record := transition.Record{Revision: 1, Manifest: []byte("[" + strings.Repeat("0,", 200_000) + "0]")}
	if _, err := plantopic.ManifestOf(record); err == nil {
		t.Fatal("the manifest can be read")
	}
	if err := plantopic.NewLog(nil, "app").Swap(t.Context(), record); err == nil || !strings.Contains(err.Error(), "limit of 131072 elements") {
		t.Errorf("the error is %v", err)
	}
}
