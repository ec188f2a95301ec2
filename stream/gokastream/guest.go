package gokastream

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"net"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"
	"github.com/lovoo/goka"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/process/guest"
)

// Hasher returns the partitioning hash used by Kafka's Java client, franz-go and Leat. goka defaults to FNV-1a
// instead. Use Hasher either throughout a goka program (goka.WithHasher, goka.WithEmitterHasher, goka.WithViewHasher)
// or not at all, because joining topics that were written with different hashers misses most matches.
func Hasher() func() hash.Hash32 { return func() hash.Hash32 { return new(keyHash) } }

// keyHash collects the key in a buffer, which provides Write and Reset.
type keyHash struct{ bytes.Buffer }

// Sum32 implements hash.Hash32. It clears the sign bit, as Kafka does: goka and sarama would take the absolute
// value of the remainder instead.
func (h *keyHash) Sum32() uint32 { return client.KeyHash(h.Bytes()) & 0x7fffffff }

// Sum implements hash.Hash.
func (h *keyHash) Sum(b []byte) []byte { return binary.BigEndian.AppendUint32(b, h.Sum32()) }

// Size implements hash.Hash.
func (h *keyHash) Size() int { return 4 }

// BlockSize implements hash.Hash.
func (h *keyHash) BlockSize() int { return 1 }

// Guest runs a goka GroupGraph in an App: add it to stream.Config.Guests. It uses the App's connection settings,
// replication factor and stores, and it starts, stops and fails with the App. It writes idempotently with
// acks=all and uses [Hasher].
type Guest struct {
	graph     *goka.GroupGraph
	options   []goka.ProcessorOption
	processor atomic.Pointer[goka.Processor]
	sealedComponent
}

type sealedComponent = sealed.Value[guest.Component]

var _ stream.Guest = (*Guest)(nil)

// NewGuest returns a guest for use in a single App. The given options override the guest's defaults.
func NewGuest(graph *goka.GroupGraph, options ...goka.ProcessorOption) *Guest {
	g := &Guest{graph: graph, options: options}
	g.sealedComponent = sealed.New(guest.Component{Name: string(graph.Group()), Run: g.run})
	return g
}

// Processor returns goka's processor, which gives access to the group's table. It returns nil until the App has
// connected.
func (g *Guest) Processor() *goka.Processor { return g.processor.Load() }

var errRunAgain = errors.New("gokastream: the guest runs in another App: create a guest for each App")

// run runs goka's processor until ctx ends.
func (g *Guest) run(ctx context.Context, host guest.Host) error {
	config := SaramaConfig(host.Dialer)
	topics := goka.NewTopicManagerConfig()
	topics.Table.Replication = int(host.ReplicationFactor)
	topics.Stream.Replication = int(host.ReplicationFactor)
	options := append([]goka.ProcessorOption{
		goka.WithClientID(host.AppID), goka.WithLogger(logger{host.Logger}), goka.WithHasher(Hasher()),
		goka.WithStorageBuilder(storageBuilder(host.Stores.Open, host.Topic)),
		goka.WithConsumerGroupBuilder(goka.ConsumerGroupBuilderWithConfig(config)),
		goka.WithConsumerSaramaBuilder(goka.SaramaConsumerBuilderWithConfig(config)),
		goka.WithProducerBuilder(goka.ProducerBuilderWithConfig(config)),
		goka.WithTopicManagerBuilder(goka.TopicManagerBuilderWithConfig(config, topics)),
	}, g.options...)
	p, err := goka.NewProcessor(host.Bootstrap, g.graph, options...)
	if err != nil {
		return fmt.Errorf("gokastream: %w", err)
	}
	if !g.processor.CompareAndSwap(nil, p) {
		return errRunAgain
	}
	if err := p.Run(ctx); err != nil && ctx.Err() == nil {
		return fmt.Errorf("gokastream: %w", err)
	}
	return nil
}

// SaramaConfig returns goka's default sarama configuration, with acks=all and idempotent writes enabled. Like an App,
// a new group starts at the oldest message, whereas goka normally starts at the end of the topic. dial opens
// connections; if it is nil, plain TCP is used.
func SaramaConfig(dial func(ctx context.Context, network, address string) (net.Conn, error)) *sarama.Config {
	config := goka.DefaultConfig()
	config.Version = sarama.V2_8_0_0 // recent enough to allow replication factor -1 (KIP-464)
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1 // with more, sarama could reorder idempotent writes
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if dial != nil {
		config.Net.Proxy.Enable = true
		config.Net.Proxy.Dialer = dialer(dial)
	}
	return config
}

// dialer implements the interface of a sarama proxy.
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// Dial opens a connection.
func (d dialer) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return d(ctx, network, address)
}

// logger writes goka's messages to a zerolog.Logger.
type logger struct{ log zerolog.Logger }

// Print implements goka.Logger.
func (l logger) Print(arguments ...any) { l.log.Info().Msg(fmt.Sprint(arguments...)) }

// Println implements goka.Logger.
func (l logger) Println(arguments ...any) { l.log.Info().Msg(fmt.Sprint(arguments...)) }

// Printf implements goka.Logger.
func (l logger) Printf(format string, arguments ...any) { l.log.Info().Msgf(format, arguments...) }
