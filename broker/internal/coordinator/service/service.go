package service

import (
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Config configures [Coordinators]. All fields except Wait and Logger are required.
type Config struct {
	scheduling.Runtime
	// NodeID is the id of this broker.
	NodeID int32
	// Image returns the broker's newest metadata. It must be at least as new as the last call of RoleChanged: a topic that is
	// missing from it counts as deleted, and gets no markers.
	Image func() *metadata.Image
	// Replica returns this broker's replica of a partition.
	Replica func(topic metadata.UUID, partition int32) (*replica.Replica, *kerr.Error)
	// Ask sends a request to another node. It calls done once on another goroutine, with the
	// response or with an error if there is none in time.
	Ask func(node int32, request kmsg.Request, done func(kmsg.Response, error))
	// NewProducerID allocates an unused producer id.
	NewProducerID func(done func(id int64, err *kerr.Error))
	// Groups and Transactions configure the coordinators. New sets Transactions.PartitionsOf, Prepared and Generation.
	Groups       group.Config
	Transactions txn.Config
	Logger       zerolog.Logger
}

// Coordinators holds the coordinators of a broker. Safe for concurrent use.
type Coordinators struct {
	// Groups handles the requests of consumer groups.
	Groups *group.Service
	// Transactions handles the requests of transactions.
	Transactions *Transactions

	groups       *coordinator.Runtime
	transactions *coordinator.Runtime
}

// New returns the coordinators. They become active when the broker leads partitions of their
// topics.
func New(cfg Config) *Coordinators {
	runtime := func(shard func(partition int32) coordinator.Shard) *coordinator.Runtime {
		return coordinator.NewRuntime(coordinator.Config{Runtime: cfg.Runtime, NewShard: shard, Logger: cfg.Logger})
	}
	partitionsOf := func(topic string) int32 {
		if t, ok := cfg.Image().Topic(topic); ok {
			return int32(len(t.Partitions))
		}
		return 0
	}
	partitions := func(topic string) func() int32 { return func() int32 { return partitionsOf(topic) } }
	c := &Coordinators{}
	c.groups = runtime(func(int32) coordinator.Shard { return group.NewShard(cfg.Groups) })
	c.Groups = group.NewService(c.groups, cfg.Groups, partitions(metadata.OffsetsTopic))

	c.Transactions = &Transactions{cfg: cfg, groups: c.groups, epochs: map[int32]int32{}, ending: map[string]*markerWork{}}
	c.transactions = runtime(func(p int32) coordinator.Shard {
		settings := cfg.Transactions
		settings.PartitionsOf = partitionsOf
		settings.Prepared = c.Transactions.prepared
		settings.Generation = cfg.Image().Generation()
		return txn.NewShard(p, settings)
	})
	c.Transactions.Service = txn.NewService(c.transactions, txn.ServiceConfig{
		Partitions:    partitions(metadata.TransactionsTopic),
		AfterFunc:     func(d time.Duration, f func()) { cfg.AfterFunc(d, f) },
		NewProducerID: cfg.NewProducerID,
	})
	return c
}

// RoleChanged starts or stops the coordinator of a partition when the role of its replica has
// changed.
func (c *Coordinators) RoleChanged(r *replica.Replica, role replica.Role, epoch int32) {
	leads := role == replica.Leader
	switch r.Topic() {
	case metadata.OffsetsTopic:
		follow(c.groups, r, leads, epoch)
	case metadata.TransactionsTopic:
		if leads {
			c.Transactions.lead(r.Index(), epoch) // record the epoch first, because loading the shard may start writing markers
		} else {
			c.Transactions.resign(r.Index())
		}
		follow(c.transactions, r, leads, epoch)
	}
}

func follow(runtime *coordinator.Runtime, r *replica.Replica, leads bool, epoch int32) {
	if leads {
		runtime.Lead(r.Index(), epoch, partitionLog{r})
	} else {
		runtime.Resign(r.Index())
	}
}

// TopicsChanged removes the committed offsets of deleted topics.
func (c *Coordinators) TopicsChanged(delta *metadata.Delta) {
	if len(delta.TopicsRemoved) == 0 {
		return
	}
	names := make([]string, len(delta.TopicsRemoved))
	for i, t := range delta.TopicsRemoved {
		names[i] = t.Name
	}
	c.Groups.DeleteTopics(names)
}

// Close answers waiting requests and stops the coordinators.
func (c *Coordinators) Close() {
	c.groups.Close()
	c.transactions.Close()
	c.Transactions.close()
}
