package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// The cluster rejects a record that is too large for the output and one whose timestamp is too
// far ahead. With Skip here, and a production exception handler that goes on there, all others
// are written.
func TestKafkaStreamsRejectedRecords(t *testing.T) {
	jars := thirdparty.KafkaJars(t)
	for _, program := range []string{"Leat", "Kafka Streams"} {
		t.Run(program, func(t *testing.T) {
			address := brokertest.Start(t).Addr()
			rejected := make(chan string, 10)
			if program == "Leat" {
				copyWithLeat(t, address, rejected)
			} else {
				copyWithKafkaStreams(t, jars, address, rejected)
			}
			if got := <-rejected; got != "ready" {
				t.Fatal(got)
			}
			client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics("out"))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
			defer cancel()
			now := time.Now()
			large := make([]byte, 50_000)
			_, _ = rand.Read(large) // which no codec makes smaller
			for _, r := range []struct {
				key, value string
				at         time.Time
				taken      bool
			}{
				{"first", "", now, true}, {"large", hex.EncodeToString(large), now, false}, {"second", "", now, true},
				{"future", "", now.Add(3 * time.Hour), false}, {"third", "", now, true},
			} {
				if err := client.ProduceSync(ctx, &kgo.Record{Topic: "in", Key: []byte(r.key), Value: []byte(r.value), Timestamp: r.at}).FirstErr(); err != nil {
					t.Fatal(err)
				}
				if !r.taken {
					select {
					case told := <-rejected:
						if !strings.Contains(told, r.key) && told != "dropped" {
							t.Errorf("%q was rejected, want %q", told, r.key)
						}
					case <-ctx.Done():
						t.Fatalf("the rejection of %q was not reported", r.key)
					}
					continue
				}
				fetches := client.PollRecords(ctx, 1)
				if err := fetches.Err(); err != nil {
					t.Fatalf("waiting for %q: %v", r.key, err)
				}
				if got := fetches.Records()[0]; string(got.Key) != r.key {
					t.Errorf("the next record is %q, want %q", got.Key, r.key)
				}
			}
		})
	}
}

// createCopied makes the two topics: the input takes everything.
func createCopied(t *testing.T, address string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	hour := "3600000"
	ever := "9223372036854775807"
	small := "10000"
	if _, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"message.timestamp.after.max.ms": &ever}, "in"); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"message.timestamp.after.max.ms": &hour, "max.message.bytes": &small}, "out"); err != nil {
		t.Fatal(err)
	}
}

// reportDrops sends "dropped" for each record that an app drops, until the test ends. The log does not name all of them.
func reportDrops(t *testing.T, metrics prometheus.Gatherer, to chan<- string) {
	for reported := 0.0; t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
		families, _ := metrics.Gather() // after an error the test misses the report
		for _, family := range families {
			if family.GetName() == "leat_stream_dropped_records_total" && family.Metric[0].Counter.GetValue() > reported {
				reported++
				to <- "dropped"
			}
		}
	}
}

func copyWithLeat(t *testing.T, address string, rejected chan<- string) {
	createCopied(t, address)
	top := topology.New(topology.OnError(topology.Skip()))
	top.From(in).To(out)
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	metrics := prometheus.NewRegistry()
	app, err := stream.New(p, stream.Config{AppID: "copying", Bootstrap: []string{address}, Metrics: metrics})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- app.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	rejected <- "ready"
	go reportDrops(t, metrics, rejected)
}

func copyWithKafkaStreams(t *testing.T, jars, address string, rejected chan<- string) {
	createCopied(t, address)
	command := exec.Command("compatibility/streams.sh", jars, "rejected", address)
	input, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	command.Stderr = t.Output()
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	rejected <- "ready"
	read := make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			rejected <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		_ = input.Close()
		<-read
		if err := command.Wait(); err != nil {
			t.Error(err)
		}
	})
}
