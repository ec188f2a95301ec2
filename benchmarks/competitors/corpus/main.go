// Command corpus writes records with sarama, franz-go or segmentio/kafka-go, for package internal/testenv/corpus.
// Its arguments are the client, the address of a broker and the topic. It reads the jobs from its standard input.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/compress"
	"github.com/segmentio/kafka-go/compress/gzip"
	"github.com/segmentio/kafka-go/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
)

// job is the work of one producer.
type job struct {
	Codec         string
	Level         int // 0 is the default of the client
	TransactionID string
	Batches       []struct {
		Abort   bool
		Records []struct {
			Timestamp  int64
			Key, Value []byte
			Headers    []struct {
				Key   string
				Value []byte
			}
		}
	}
}

const (
	maxBatch = 4 << 20
	linger   = 100 * time.Millisecond
)

func main() {
	write := map[string]func(address, topic string, j job){"sarama": withSarama, "franz-go": withFranz, "kafka-go": withKafkaGo}[os.Args[1]]
	var jobs []job
	check(json.NewDecoder(os.Stdin).Decode(&jobs))
	for _, j := range jobs {
		write(os.Args[2], os.Args[3], j)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func withSarama(address, topic string, j job) {
	c := sarama.NewConfig()
	c.Version = sarama.V3_6_0_0
	c.Producer.Return.Successes = true
	c.Producer.MaxMessageBytes = maxBatch
	c.Producer.Flush.Frequency = linger
	check(c.Producer.Compression.UnmarshalText([]byte(j.Codec)))
	if j.Level != 0 {
		c.Producer.CompressionLevel = j.Level
	}
	if j.TransactionID != "" {
		c.Producer.Transaction.ID = j.TransactionID
		c.Producer.Idempotent = true
		c.Producer.RequiredAcks = sarama.WaitForAll
		c.Net.MaxOpenRequests = 1
	}
	p, err := sarama.NewSyncProducer([]string{address}, c)
	check(err)
	for _, b := range j.Batches {
		var messages []*sarama.ProducerMessage
		for _, r := range b.Records {
			m := &sarama.ProducerMessage{Topic: topic, Timestamp: time.UnixMilli(r.Timestamp), Key: sarama.ByteEncoder(r.Key), Value: sarama.ByteEncoder(r.Value)}
			for _, h := range r.Headers {
				m.Headers = append(m.Headers, sarama.RecordHeader{Key: []byte(h.Key), Value: h.Value})
			}
			messages = append(messages, m)
		}
		if j.TransactionID != "" {
			check(p.BeginTxn())
		}
		check(p.SendMessages(messages))
		if b.Abort {
			check(p.AbortTxn())
		} else if j.TransactionID != "" {
			check(p.CommitTxn())
		}
	}
	check(p.Close())
}

func withFranz(address, topic string, j job) {
	codec := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}[j.Codec]
	switch { // franz-go expects each compression library's own level constants
	case j.Level == 0:
	case j.Codec == "zstd":
		codec = codec.WithLevel(min(j.Level, 4))
	case j.Codec == "lz4":
		codec = codec.WithLevel(1 << (8 + min(j.Level, 9)))
	default:
		codec = codec.WithLevel(j.Level)
	}
	options := []kgo.Opt{kgo.SeedBrokers(address), kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(maxBatch), kgo.ManualFlushing()}
	if j.TransactionID != "" {
		options = append(options, kgo.TransactionalID(j.TransactionID))
	}
	c, err := kgo.NewClient(options...)
	check(err)
	defer c.Close()
	ctx := context.Background()
	for _, b := range j.Batches {
		if j.TransactionID != "" {
			check(c.BeginTransaction())
		}
		for _, r := range b.Records {
			m := &kgo.Record{Topic: topic, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				m.Headers = append(m.Headers, kgo.RecordHeader(h))
			}
			c.Produce(ctx, m, func(_ *kgo.Record, err error) { check(err) })
		}
		check(c.Flush(ctx))
		if j.TransactionID != "" {
			check(c.EndTransaction(ctx, kgo.TransactionEndTry(!b.Abort)))
		}
	}
}

// withKafkaGo writes without transactions, which kafka-go's writer doesn't support.
func withKafkaGo(address, topic string, j job) {
	w := &kafka.Writer{Addr: kafka.TCP(address), Topic: topic, BatchSize: 10_000, BatchBytes: maxBatch, BatchTimeout: linger, RequiredAcks: kafka.RequireAll}
	check(w.Compression.UnmarshalText([]byte(j.Codec)))
	// The codecs are global and keep their writers in pools, so a new level needs a new codec.
	switch j.Codec {
	case "gzip":
		compress.Codecs[compress.Gzip] = &gzip.Codec{Level: j.Level}
	case "zstd":
		compress.Codecs[compress.Zstd] = &zstd.Codec{Level: j.Level}
	}
	for _, b := range j.Batches {
		var messages []kafka.Message
		for _, r := range b.Records {
			m := kafka.Message{Time: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				m.Headers = append(m.Headers, kafka.Header(h))
			}
			messages = append(messages, m)
		}
		check(w.WriteMessages(context.Background(), messages...))
	}
	check(w.Close())
}
