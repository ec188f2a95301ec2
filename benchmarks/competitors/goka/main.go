// Command goka runs the stream jobs of the comparison with lovoo/goka, which processes records at least once.
// ../../peers/child.go describes the commands that it reads.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash"
	"log"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/lovoo/goka"
	"github.com/lovoo/goka/storage"
	"github.com/syndtr/goleveldb/leveldb/filter"
	"github.com/syndtr/goleveldb/leveldb/opt"
)

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if words := strings.Split(lines.Text(), "\t"); words[0] == "start" {
			start(graph(words[1], words[2]), words[3], words[4])
		}
		fmt.Println(0)
	}
}

func start(graph *goka.GroupGraph, broker, dir string) {
	config := goka.DefaultConfig()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Interval = 100 * time.Millisecond
	config.Consumer.MaxWaitTime = 25 * time.Millisecond // keep fetches short, because commits queue behind them on the same connection
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Partitioner = sarama.NewMurmur2Partitioner
	goka.ReplaceGlobalConfig(config)
	topics := goka.NewTopicManagerConfig()
	topics.Table.Replication = 1
	// Each of the four stores has a cache and two write buffers, for a total of 320 MiB.
	store := &opt.Options{BlockCacheCapacity: 48 << 20, WriteBuffer: 16 << 20, Filter: filter.NewBloomFilter(10)}

	processor, err := goka.NewProcessor([]string{broker}, graph,
		goka.WithStorageBuilder(storage.BuilderWithOptions(dir, store)),
		goka.WithTopicManagerBuilder(goka.TopicManagerBuilderWithTopicManagerConfig(topics)),
		goka.WithProducerBuilder(func(brokers []string, _ string, _ func() hash.Hash32) (goka.Producer, error) {
			return goka.NewProducer(brokers, config)
		}))
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		if err := processor.Run(context.Background()); err != nil {
			log.Fatal(err)
		}
	}()
}

// event and summary mirror the types in ../../peers/leat_app.go.
type event struct {
	ID       int64    `json:"id"`
	Time     int64    `json:"time"`
	Type     string   `json:"type"`
	User     string   `json:"user"`
	Session  string   `json:"session"`
	Page     string   `json:"page"`
	Referrer string   `json:"referrer"`
	Country  string   `json:"country"`
	Agent    string   `json:"agent"`
	Amount   int64    `json:"amount"`
	Mobile   bool     `json:"mobile"`
	Tags     []string `json:"tags"`
}

type summary struct {
	ID     int64  `json:"id"`
	Page   string `json:"page"`
	Amount int64  `json:"amount"`
}

func graph(job, app string) *goka.GroupGraph {
	const out = "out"
	define := func(process func(goka.Context, *event), edges ...goka.Edge) *goka.GroupGraph {
		in := goka.Input("events", jsonCodec[event]{}, func(ctx goka.Context, value any) { process(ctx, value.(*event)) })
		return goka.DefineGroup(goka.Group(app), append(edges, in)...)
	}
	switch job {
	case "filter":
		return define(func(ctx goka.Context, e *event) {
			if e.Type != "view" {
				ctx.Emit(out, ctx.Key(), summary{e.ID, e.Page, e.Amount})
			}
		}, goka.Output(out, jsonCodec[summary]{}))
	case "totals":
		return define(func(ctx goka.Context, e *event) {
			total, _ := ctx.Value().(int64)
			ctx.SetValue(total + e.Amount)
			ctx.Emit(out, ctx.Key(), total+e.Amount)
		}, goka.Persist(long{}), goka.Output(out, long{}))
	}
	panic("unknown job " + job)
}

type jsonCodec[T any] struct{}

func (jsonCodec[T]) Encode(value any) ([]byte, error) { return json.Marshal(value) }

func (jsonCodec[T]) Decode(data []byte) (any, error) {
	value := new(T)
	return value, json.Unmarshal(data, value)
}

// long encodes an int64 as Kafka's clients do.
type long struct{}

func (long) Encode(value any) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, uint64(value.(int64))), nil
}

func (long) Decode(data []byte) (any, error) { return int64(binary.BigEndian.Uint64(data)), nil }
