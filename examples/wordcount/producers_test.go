package main

import (
	"maps"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Unlike the Java producer, kcat needs no download, so CI runs this test for every change.
func TestOtherProducersOnLeatWithKcat(t *testing.T) {
	slow.Test(t)
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip("kcat is not installed")
	}
	countTextOf(t, brokertest.Start(t).Addr(), "kcat")
}

func TestOtherProducersOnLeatWithJava(t *testing.T) {
	thirdparty.Test(t)
	countTextOf(t, brokertest.Start(t).Addr(), "java")
}

func TestOtherProducersOnKafka(t *testing.T) {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t), "group.initial.rebalance.delay.ms=0")
	countTextOf(t, address, "kcat", "java")
}

// countTextOf lets kcat or the Java producer write a text with each codec, and checks all counts after each.
func countTextOf(t *testing.T, address string, producers ...string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	lines := topology.NewTopic("lines", serde.String, serde.String)
	text, err := os.ReadFile("../../docs/guarantees.md")
	must(err)
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	must(err)
	defer c.Close()
	must(c.CreateTopics(t.Context(), client.NewTopic{Name: lines.Name, Partitions: 2, Replication: 1},
		client.NewTopic{Name: counts.Name, Partitions: 2, Replication: 1}))
	top := topology.New()
	top.From(lines).FlatMapValues(strings.Fields).GroupBy("by-word", strings.ToLower).Count("counts").To(counts)
	plan, err := top.Build()
	must(err)
	config := stream.Config{AppID: "wordcount", Bootstrap: []string{address}, StateDir: t.TempDir()}
	app, err := stream.New(plan, config)
	must(err)
	ended := make(chan error, 1)
	go func() { ended <- app.Run(t.Context()) }()
	t.Cleanup(func() { must(<-ended) })

	want := map[string]int64{}
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		for _, name := range producers {
			command := []string{"kcat", "-P", "-b", address, "-t", lines.Name, "-z", codec, "-X", "linger.ms=500"}
			if name == "java" {
				command = thirdparty.Java(thirdparty.KafkaJars(t), "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", address,
					"--topic", lines.Name, "--compression-codec", codec, "--batch-size", "500000")
			}
			producer := exec.CommandContext(t.Context(), command[0], command[1:]...)
			producer.Stdin = strings.NewReader(string(text))
			if out, err := producer.CombinedOutput(); err != nil {
				t.Fatalf("%s with %s: %v\n%s", name, codec, err, out)
			}
			for word := range strings.FieldsSeq(strings.ToLower(string(text))) {
				want[word]++
			}
			await.True(t, "the counts are right after "+name+" has written with "+codec, func() bool {
				got := map[string]int64{}
				for r, err := range stream.Read(t.Context(), config, counts, stream.UntilEnd()) {
					must(err)
					got[r.Key] = r.Value
				}
				return maps.Equal(got, want) || len(ended) > 0
			})
			if len(ended) > 0 {
				t.Fatal("the app has ended")
			}
			t.Logf("%s with %s: the counts of %d words are right", name, codec, len(want))
		}
	}
}
