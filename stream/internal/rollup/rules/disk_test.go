package rules

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

func TestRetentionDeletesOnlyWhatAllAppsHaveRead(t *testing.T) {
	t.Parallel()
	f, err := parse("rules.yaml", []byte("samples: {partitions: 1, retention: 3m}\nrules: {name: past, match: x, every: 1m, outputs: last, backfill: true}"), nil)
	must(t, err)
	config := stream.Config{Bootstrap: []string{brokertest.Start(t).Addr()}, Metrics: prometheus.NewRegistry()}
	d, err := newDisk(config, f)
	must(t, err)
	defer d.client.Close()
	p := client.Partition{Topic: f.samples().Name}
	must(t, d.client.CreateTopics(t.Context(), client.NewTopic{Name: p.Topic, Partitions: 1, Replication: -1}))
	w, err := stream.NewWriter(config, f.samples())
	must(t, err)
	defer w.Close()
	for _, age := range []time.Duration{6, 5, 4, 2, 1} {
		must(t, w.WriteRecords(t.Context(), &topology.Record[string, rollup.Batch]{Time: time.Now().Add(-age * time.Minute)}))
	}
	for _, step := range []struct {
		app        string
		read, want int64
	}{{"rollup", 5, 0}, {"rollup.past", 2, 2}, {"rollup.past", 5, 3}} {
		must(t, d.client.CommitOffsets(t.Context(), step.app, map[client.Partition]client.Offset{p: {Offset: step.read, LeaderEpoch: -1}}))
		d.expired = time.Time{}
		must(t, d.tidy(t.Context(), f))
		if start, err := d.client.ListOffset(t.Context(), p, client.EarliestOffset); start != step.want {
			t.Errorf("after %v the topic begins at %d: %v", step, start, err)
		}
	}
	if found, err := d.client.TopicConfigs(t.Context(), p.Topic); found[p.Topic]["retention.ms"].Value != "-1" {
		t.Errorf("the broker can delete samples: %v", err)
	}
}

func TestFullDiskStopsSendersAndLosesNothing(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	var up atomic.Bool
	to := startTarget(t, func(w http.ResponseWriter, _ string) bool {
		refuse := !up.Load()
		if refuse {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return refuse
	})
	r := start(t, "receive: {listen: ADDRESS}\nsamples: {partitions: 1, max_bytes: 16MiB}\nwait: {grace: 100ms, silence: 1s}\n"+
		"rules: {name: r, match: x, every: 1s, outputs: count}\nsend: {remote_write: {url: "+to.url+"}}")
	samples := make([]rollup.Sample, 50) // each result takes 4 KiB
	for i := range samples {
		labels := map[string]string{}
		for j := range 140 {
			labels[fmt.Sprint("l", j)] = rand.Text()
		}
		samples[i].Labels = rollup.NewLabels("x", labels)
	}
	at := time.Now().Add(-10 * time.Hour).Truncate(time.Second)
	accepted := 0
	send := func() error {
		for i := range samples {
			samples[i].Time = at.Add(time.Duration(accepted) * time.Second)
		}
		err := r.send(samples...)
		if err == nil {
			accepted++
		}
		return err
	}
	const requests = 20 // per wait, so that a slow machine has time as long as it makes progress
	for isFull := false; !isFull; {
		if accepted > 5000 {
			t.Fatal("no sender has to wait, even after a gigabyte")
		}
		goal := accepted + requests
		await.True(t, "the receiver accepts samples, or asks the sender to wait", func() bool {
			mustWait := strings.Contains(fmt.Sprint(send()), "try again")
			isFull = mustWait && strings.Contains(r.log(), "or raise samples.max_bytes")
			return isFull || accepted >= goal
		})
	}
	await.True(t, "the app reports it", func() bool { return strings.Contains(r.page("/health"), "out-of-space") })
	up.Store(true)
	want := accepted * len(samples)
	await.True(t, "all results arrive", func() bool { return send() == nil && to.count("r:x:count1s") >= want })
}

func TestInheritedSamplesAreNotDeleted(t *testing.T) {
	at := func(offset, next int64) checkpoint.Commit {
		commit := checkpoint.Commit{Offset: offset}
		commit.Checkpoint.Input.Split = checkpoint.Split{From: 2, To: 6, Next: next, End: 50}
		return commit
	}
	committed := plantopic.Offsets{{Partition: 0}: at(70, 0), {Partition: 2}: at(3, 50), {Partition: 4}: at(0, 20)}
	if parent, heir := committed.Processed(client.Partition{}), committed.Processed(client.Partition{Partition: 2}); parent != 20 || heir != 3 {
		t.Errorf("the partitions count as read until %d and %d", parent, heir)
	}
}
