package program_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Declare creates topics that the topology does not use. Without it, each error has the command for the declared settings.
func TestTopicsOfHandlers(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	plain := topology.NewTopic("plain", serde.String, serde.String)
	audit := topology.NewTopic("audit", serde.String, serde.String, topology.Partitions(3), topology.Compacted(), topology.Retention(time.Hour))
	config := stream.Config{Bootstrap: []string{b.Addr()}}
	use := func(ctx context.Context, topic topology.Topic[string, string]) (failed [3]error) {
		w, err := stream.NewWriter(config, topic)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		failed[0] = w.Write(ctx, "k", "v")
		for _, failed[1] = range stream.Read(ctx, config, topic, stream.UntilEnd()) {
		}
		view, err := stream.OpenTopicView(ctx, config, topic)
		failed[2] = err
		if err == nil {
			view.Close()
		}
		return failed
	}
	want := "leat topic create audit --bootstrap " + b.Addr() + " --partitions 3 --config cleanup.policy=compact,delete --config retention.ms=3600000" +
		" --config segment.ms=900000"
	for _, err := range use(t.Context(), audit) {
		if err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("the error is %v, and lacks %q", err, want)
		}
	}

	top := countStdin()
	top.Declare(plain)
	top.Declare(audit)
	arguments := []string{"--bootstrap", b.Addr(), "--data-dir", t.TempDir()}
	if _, err := run(t, "", top, append(arguments, "--create-topics=false")); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the error is %v, and lacks %q", err, want)
	}
	if _, err := run(t, "", top, arguments); err != nil {
		t.Fatal(err)
	}
	if a, b := use(t.Context(), plain), use(t.Context(), audit); a != [3]error{} || b != [3]error{} {
		t.Errorf("after the program has run: %v, %v", a, b)
	}
}

func TestExistingTopicWithOtherSettingsIsLogged(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	dir := t.TempDir()
	logOf := func(partitions int32, retention time.Duration) string {
		var log bytes.Buffer
		top := countStdin()
		top.Declare(topology.NewTopic("audit", serde.String, serde.String, topology.Partitions(partitions), topology.Retention(retention)))
		if _, err := run(t, "", top, []string{"--bootstrap", b.Addr(), "--data-dir", dir}, program.Logger(slog.New(slog.NewTextHandler(&log, nil)))); err != nil {
			t.Fatal(err)
		}
		return log.String()
	}
	if log := logOf(3, time.Hour) + logOf(3, time.Hour); strings.Contains(log, "instead of") {
		t.Errorf("the settings are the same, but the log has %s", log)
	}
	if log := logOf(6, time.Minute); !strings.Contains(log, "3 partitions instead of 6, retention.ms=3600000 instead of 60000") {
		t.Errorf("the log has %s", log)
	}
}
