// Package handler serves Kafka protocol requests. table.go lists the supported APIs and versions. Some APIs are
// simply passed to the controller or a coordinator. The others are implemented in files that name the relevant KIPs.
//
// A handler runs on the connection's reader goroutine and must not block. If it has to wait, it holds on to the
// Responder and responds later. Handlers read cluster state from the immutable [metadata.Image], and make changes
// through the interfaces in [Dependencies].
package handler

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Dependencies are the parts of the broker that the handlers use. All functions must be safe for
// concurrent use.
type Dependencies struct {
	NodeID int32
	// InterNode is the name of the listener that only nodes of the cluster can use. Followers must
	// fetch from it. If it is empty, no followers are served.
	InterNode string
	Image     func() *metadata.Image // returns this node's current metadata
	// AwaitImage waits for a metadata image that satisfies wanted, and passes it to call, possibly before returning. If
	// atMost elapses first, call receives the latest image. Neither callback may block.
	AwaitImage   func(wanted func(*metadata.Image) bool, atMost time.Duration, call func(*metadata.Image))
	Controller   Controller
	Partitions   Partitions
	Groups       Groups
	Transactions Transactions
	// LostController reports whether there has been no controller for longer than an election takes. It may be nil.
	LostController func() bool
	// ProducerIDs allocates producer IDs. It may be shared with the transaction coordinator.
	ProducerIDs *ProducerIDs
	// Nodes is set if the handler serves the inter-node listener, which has additional APIs. Controller must then be this
	// node's own controller, because other nodes locate the active controller themselves.
	Nodes bool
	// Audit and Quotas may be nil.
	Audit  *audit.Log
	Quotas *limit.Meter
	// LogDirs returns the directories with logs.
	LogDirs func() []LogDir
	// CheckLogs applies an action to the replicas of some partitions on this broker.
	CheckLogs func(logcheck.Action, []metadata.TopicPartition) logcheck.Report
	// Backup answers a message of package backup. It may block. It is only used if Nodes is set, and requires Go.
	Backup func(request []byte) (response []byte)
	Now    func() time.Time
	// Go runs f on a new goroutine. Default: the go statement.
	Go     func(f func())
	Logger zerolog.Logger
	Config Config
}

// Config holds the broker settings that the handlers use. The comments give each setting's name.
type Config struct {
	AutoCreateTopics   bool  // auto.create.topics.enable
	DeleteTopics       bool  // delete.topic.enable
	DefaultPartitions  int32 // num.partitions
	DefaultReplication int16 // default.replication.factor, or 0 if it is unset
	OffsetsPartitions  int32 // offsets.topic.num.partitions
	OffsetsReplication int16 // offsets.topic.replication.factor, or 0 if it is unset
	// TransactionsPartitions is transaction.state.log.num.partitions. TransactionsReplication is
	// transaction.state.log.replication.factor, or 0 if it is unset.
	TransactionsPartitions  int32
	TransactionsReplication int16
	TransactionsMinISR      int16 // transaction.state.log.min.isr, or 0 if it is unset
	FetchMaxBytes           int32 // fetch.max.bytes
	RackAware               bool  // replica.selector.class selects replicas by rack
	FetchSessions           int   // max.incremental.fetch.session.cache.slots
	// TopicDefaults holds the broker's defaults for topic settings, keyed by the topic-level name.
	TopicDefaults map[string]string
	// GroupDefaults holds the default session timeout and heartbeat interval for groups.
	GroupDefaults metadata.GroupTimes
	Authorization authorize.Config
	TrustBatches  bool      // the opposite of batch.validation.enable
	LogLevel      *LogLevel // nil if clients cannot change it
	// Broker contains the settings of the broker for DescribeConfigs, sorted by name.
	Broker []BrokerSetting
}

// BrokerSetting describes a static broker setting for DescribeConfigs.
type BrokerSetting struct {
	Name, Value, Default, Doc string
	Type                      metadata.ConfigType
}

// Handler answers requests. It is safe for concurrent use.
type Handler struct {
	Dependencies
	table         *wire.Table
	serve         []authorize.Serve // by API key
	authorizer    authorize.Authorizer
	sessions      *fetchSessions
	followers     followerSessions
	workers       workers
	creating      creating
	verifying     verifying
	refusedFirsts refusedFirsts
	copied        atomic.Int64 // record bytes buffered in unsent Fetch responses; see maxCopied
	cached        atomic.Pointer[cachedMetadata]
}

func New(d Dependencies) *Handler {
	h := &Handler{Dependencies: d, workers: workers{limit: 4, start: d.Go, logger: d.Logger},
		sessions: newFetchSessions(d.Config.FetchSessions, maxFetchSessionPartitions)}
	h.followers = followerSessions{h: h, sessions: map[int32]*followerSession{}}
	h.creating.names = map[string]bool{}
	h.verifying.queues = map[producerPlace][]*transactionalAppend{}
	h.authorizer = authorize.Authorizer{Config: d.Config.Authorization, Image: d.Image, Audit: d.Audit}
	served := apis
	if d.Nodes {
		served = append(slices.Clone(apis), nodeAPIs...)
	}
	rows := make([]wire.API, len(served))
	for i, a := range served {
		rows[i] = wire.API{Key: a.key, Min: a.min, Max: a.max}
		for len(h.serve) <= int(a.key) {
			h.serve = append(h.serve, nil)
		}
		serve := limited(a.serve)
		h.serve[a.key] = func(ctx context.Context, request *wire.Request, respond wire.Responder) {
			serve(h, ctx, request, respond)
		}
		if !d.Nodes { // only client requests are checked, because nodes trust each other
			h.serve[a.key] = h.authorizer.Guard(a.key, h.serve[a.key])
		}
	}
	table, err := wire.NewTable(rows)
	if err != nil {
		panic(fmt.Sprintf("handler: table of APIs: %v", err)) // a bug in the apis table, which any test will catch
	}
	h.table = table
	return h
}

// Table returns the served APIs. The server uses it to decode requests.
func (h *Handler) Table() *wire.Table { return h.table }

// Handle answers a request that Table has decoded. ctx ends with the connection. Handle calls
// respond exactly once, possibly later and on another goroutine.
func (h *Handler) Handle(ctx context.Context, request *wire.Request, respond wire.Responder) {
	h.serve[request.Key](ctx, request, respond)
}
