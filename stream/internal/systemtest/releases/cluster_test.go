package releases

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// brokerSettings keep everything, whatever today's date is, and keep the recordings small.
var brokerSettings = map[string]string{
	"log.retention.ms":                     "-1",
	"log.retention.check.interval.ms":      "86400000",
	"offsets.retention.minutes":            fmt.Sprint(int(forever.Minutes())),
	"offsets.topic.num.partitions":         "2",
	"transaction.state.log.num.partitions": "2",
	"group.initial.rebalance.delay.ms":     "0",
}

// A cluster is a connection to a release's broker or to today's.
type cluster struct {
	address string
	client  *kgo.Client
	admin   *kadm.Client
}

func connect(t *testing.T, address string) cluster {
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	must(t, err)
	t.Cleanup(client.Close)
	return cluster{address, client, kadm.NewClient(client)}
}

func (c cluster) config() stream.Config { return stream.Config{Bootstrap: []string{c.address}} }

// flags returns the command line of an app.
func (c cluster) flags(dataDir string, more ...string) []string {
	return append([]string{"--bootstrap", c.address, "--data-dir", dataDir, "--http=", "--console="}, more...)
}

func (c cluster) create(t *testing.T, topic string, partitions int32) {
	if _, err := c.admin.CreateTopic(t.Context(), partitions, 1, nil, topic); !errors.Is(err, kerr.TopicAlreadyExists) {
		must(t, err)
	}
}

func (c cluster) createInputs(t *testing.T) {
	for _, topic := range inputTopics {
		c.create(t, topic, inputPartitions)
	}
}

func (c cluster) createOutputs(t *testing.T, outputs map[string]output) {
	for name := range outputs {
		c.create(t, outputTopic(name), 1)
	}
}

func (c cluster) write(t *testing.T, stage Stage) {
	records, err := newInput().withClock().encode(stage)
	must(t, err)
	must(t, c.client.ProduceSync(t.Context(), records...).FirstErr())
}

// read returns the committed values of each key in an output. A tombstone reads as "null".
func (c cluster) read(t *testing.T, name string) map[string][]string {
	values := map[string][]string{}
	topic := topology.NewTopic(outputTopic(name), serde.String, serde.String)
	for r, err := range stream.Read(t.Context(), c.config(), topic, stream.UntilEnd()) {
		must(t, err)
		value := r.Value
		if !r.HasValue() {
			value = "null"
		}
		if !isClock(r.Key) {
			values[r.Key] = append(values[r.Key], value)
		}
	}
	return values
}

// lag returns how many offsets an app hasn't read in each of its topics. A transaction's last marker doesn't count.
func (c cluster) lag(t *testing.T, app string) (lag map[string]int64, isKnown bool) {
	// These requests fail while a coordinator is loading or a topic is being created.
	groups, err := c.admin.DescribeGroups(t.Context(), app)
	if err != nil {
		return nil, false
	}
	committed, err := c.admin.FetchOffsets(t.Context(), app)
	if err != nil || len(committed) == 0 {
		return nil, false
	}
	group := groups[app]
	ends, err := c.admin.ListEndOffsets(t.Context(), slices.AppendSeq(group.JoinTopics(), maps.Keys(committed))...)
	if err != nil || ends.Error() != nil {
		return nil, false
	}
	lag = map[string]int64{}
	ends.Each(func(end kadm.ListedOffset) {
		behind := end.Offset - max(0, committed[end.Topic][end.Partition].At)
		if !slices.Contains(inputTopics, end.Topic) {
			behind--
		}
		if behind > 0 {
			lag[end.Topic] += behind
		}
	})
	return lag, true
}

const inputPartitions = 2

var inputTopics = []string{orders.Name, payments.Name, customers.Name, clicks.Name, pages.Name}

// A difference describes a key whose values in an output aren't the expected ones.
type difference struct {
	text string
	// isFinal means that more output can't remove the difference.
	isFinal bool
}

func (o output) compare(t *testing.T, got map[string][]string) (differences []difference) {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(got)), maps.Keys(o.values))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		var want []string
		for _, value := range o.values[key] {
			text, err := json.Marshal(value)
			must(t, err)
			want = append(want, string(text))
		}
		counted := got[key]
		if o.isTable && len(counted) > 0 {
			counted = without(counted[len(counted)-1:], []string{"null"})
		}
		missing, extra := without(want, counted), without(counted, want)
		if slices.Contains(o.optional, key) {
			missing = nil
		}
		if len(missing)+len(extra) > 0 {
			text := fmt.Sprintf("key %s: missing %v, unexpected %v, in [%s]", key, missing, extra, strings.Join(got[key], " "))
			differences = append(differences, difference{text, !o.isTable && len(extra) > 0})
		}
	}
	return differences
}

// without removes one occurrence of each of b's elements from a copy of a.
func without(a, b []string) []string {
	a = slices.Clone(a)
	for _, value := range b {
		if at := slices.Index(a, value); at >= 0 {
			a = slices.Delete(a, at, at+1)
		}
	}
	return a
}

// deleteRecords deletes the records, which are the first of their partitions. The global table's topic keeps its rows.
func (c cluster) deleteRecords(t *testing.T, records []*kgo.Record) {
	var starts kadm.Offsets
	for _, r := range records {
		if r.Topic != pages.Name {
			partition := int32(kgo.StickyKeyPartitioner(nil).ForTopic(r.Topic).Partition(r, inputPartitions))
			starts.AddOffset(r.Topic, partition, starts[r.Topic][partition].At+1, -1)
		}
	}
	deleted, err := c.admin.DeleteRecords(t.Context(), starts)
	must(t, err)
	must(t, deleted.Error())
}
