package stream

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/engine/symptom"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/properties"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/budget"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/query"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology/serde"
)

// Guarantee says how often the effects of a record are visible after a failure.
type Guarantee uint8

// The guarantees.
const (
	// ExactlyOnce makes the effects of every record visible once to consumers that read only
	// committed records. Each worker commits its output, changelogs and offsets in one transaction.
	// The cluster must support transactions.
	ExactlyOnce Guarantee = iota
	// AtLeastOnce is for clusters without transactions. After a crash, the app processes some records again and writes
	// their output twice. It is only for topologies without state: [New] refuses it if any operator has a store.
	AtLeastOnce
)

// String returns the name in lower case.
func (g Guarantee) String() string {
	switch g {
	case ExactlyOnce:
		return "exactly-once"
	case AtLeastOnce:
		return "at-least-once"
	}
	return fmt.Sprintf("Guarantee(%d)", uint8(g))
}

// Config configures an [App]. Only AppID and Bootstrap are required. Most apps also set StateDir, Logger and Metrics.
//
// A field that is zero or nil has the default.
type Config struct {
	// AppID is the name of the app. It is the id of the consumer group and begins the names of
	// internal topics. It can contain letters, digits, '.', '_' and '-'.
	AppID string
	// Bootstrap contains the address, HOST:PORT, of at least one broker.
	Bootstrap []string
	// Dialer opens connections to brokers. Default: TCP.
	Dialer func(ctx context.Context, network, address string) (net.Conn, error)
	// TLS encrypts the connections to brokers, and can contain a client certificate. Default: no encryption.
	TLS *tls.Config
	// SASL logs in to the brokers. The packages below github.com/twmb/franz-go/pkg/sasl create mechanisms, such as
	// scram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism(). Default: no login.
	SASL sasl.Mechanism
	// SchemaRegistry is the registry for the serdes of package schema. Default: none.
	SchemaRegistry *serde.Registry
	// InstanceID makes this process a static member of the group (KIP-345): no task moves if it
	// restarts within SessionTimeout. Each process needs its own. It can contain letters, digits,
	// '.', '_' and '-'.
	InstanceID string
	// LivenessListen is the address, HOST:PORT, :PORT or "off", at which the other processes of the app
	// watch this one. If it dies, they take over its tasks without waiting for SessionTimeout. The port
	// sends a random token and accepts no requests. A process with an InstanceID does not open it.
	// Default: a free port at the IP address from which this process connects to the brokers.
	LivenessListen string
	// Query is the port at which this process answers queries of other processes of the app, and reports its [Health] and
	// what the console shows. By default, only this machine can reach it.
	Query QueryPort

	// StateDir is the directory of the stores. Only one process can use it at a time. A process that
	// restarts with it after a crash does not wait for SessionTimeout. Default: stores are in memory, and
	// every start restores them from their changelogs. Records that wait for their turn and do not fit into memory are in
	// temporary files there, or by default in the directory of the system.
	//
	// While less than 256 MiB or a tenth of its disk is free, tasks with state wait. After 10 minutes, Run fails so that
	// they move to other processes.
	StateDir string
	// Stores opens the stores instead of StateDir. The app does not close it.
	Stores state.Backend
	// StandbyReplicas is the number of copies of the state of each task that other processes maintain.
	// If a process fails, its tasks continue where the copies are, without a restore. All processes
	// need the same value. Default: 0. Maximum: 16.
	StandbyReplicas int
	// MemoryBytes is the memory of the process. The app divides it among its caches, its stores and the buffers of its
	// connections, and makes the garbage collector keep the rest within it. State that fits is several times faster
	// than state on disk. Global tables and stores without a StateDir do not go to disk: if they or other parts of
	// the program need more, the process grows and the app logs a warning. The budgets of several apps in one
	// process add up. See docs/operations/memory.md.
	//
	// Default: GOMEMLIMIT, or else two thirds of the limit of the container, or else a quarter of the memory of
	// the machine. If none of these is known, 1 GiB. Minimum: 16 MiB.
	MemoryBytes int64

	// Guarantee is ExactlyOnce by default.
	Guarantee Guarantee
	// TransactionTimeout is the time after which the cluster aborts a transaction. It limits
	// CommitInterval plus the duration of a commit. If a process stops answering, its tasks may wait that
	// long before they continue elsewhere. It has no effect with AtLeastOnce. Default: 10 seconds.
	TransactionTimeout time.Duration
	// CommitInterval is the time between two commits of a busy app. Results become visible, and tables emit their
	// updates, at each commit. A worker that has processed all of its input commits earlier, but at most 20
	// times in an interval, and less often if its commits are slow or write to many partitions. So a longer
	// interval means fewer commits and updates in a quiet app, too. A worker with a backlog and a slow cluster can
	// take up to ten intervals, so that it does not spend its time waiting for commits. Default: 100 ms.
	CommitInterval time.Duration
	// CheckpointInterval is the time between two checkpoints of the stores on disk. After a crash, the
	// app restores the changes since the last one. Default: 30 seconds.
	CheckpointInterval time.Duration
	// Workers is the number of goroutines that run tasks. Default: the number of processors.
	Workers int
	// Compression is the codec for output, repartition and changelog topics: none, gzip, snappy, lz4
	// or zstd. Default: snappy, which is the fastest (see docs/contributing/measurements.md).
	Compression string
	// ReplicationFactor is that of internal topics. Default: the default of the cluster.
	ReplicationFactor int16
	// SessionTimeout is the time without a heartbeat after which the tasks of a process move to others.
	// They move earlier if the process is known to have ended: see LivenessListen and StateDir.
	// Default: 10 seconds.
	SessionTimeout time.Duration
	// OrderDelay is the time that a join or another ordered operator waits for earlier records of an input
	// that has no unread records. It should cover the differences between the delays of producers. Default: 100 ms.
	OrderDelay time.Duration
	// IdleTimeout is the time without unread records after which a partition stops holding back watermarks, so
	// that windows close without it. Default: 30 seconds.
	IdleTimeout time.Duration
	// StartTimeout is the time that a starting app waits for brokers before Run fails, because an
	// address may be wrong. A running app waits without a limit. Default: 1 minute.
	StartTimeout time.Duration

	// Drain prepares the deploy of a changed topology, which needs nothing to be in flight. The app finishes the records in its
	// repartition topics, asynchronous calls and sinks, and then Run returns nil. It reads only as much input as these need for their
	// order, so the results are the same as without a drain. It does not wait for timers and windows. Stop all other processes of
	// the app first. You need Drain only if the last process has crashed, or has given up its own drain, see [App.Run].
	Drain bool

	// Stdin is what a source reads as its standard input. Default: os.Stdin.
	Stdin io.Reader

	// AcceptLostRecords lets the app continue after records of its internal topics were lost, or records
	// that it had processed or written to a sink, as after the restore of a broker from a backup. Results
	// may be wrong from then on. Otherwise Run fails with a [report.LostRecordsError]. It does not apply to
	// a batch that cannot be read, see [report.UnreadableError]. It also allows a reset whose results can't be recomputed exactly.
	AcceptLostRecords bool

	// RestartTask reports whether a failed task starts again from its last commit, after a pause that
	// grows from 100 ms to 10 s. Other tasks continue meanwhile. If it returns false, Run fails with the
	// error. The error policies of operators come first (see topology.OnError). It must return quickly.
	// Default: RestartFor(time.Minute). But an app that runs entities of package eventsource restarts its
	// other tasks for ever, so that a failing stream does not stop commands.
	RestartTask func(report.TaskFailure) bool

	// Guests run as long as the app, with its addresses, dialer and stores.
	Guests []Guest

	// Logger receives the log of the app. For an *slog.Logger, use [Slog]. Default: none.
	Logger zerolog.Logger
	// Metrics registers the metrics of the app. Default: none.
	Metrics prometheus.Registerer
	// Tracer continues traces through the app, and through the writers and the clients of entities that have this configuration.
	// Get one from package tracing. Default: none, and the headers of traces are passed on like any others.
	Tracer Tracer

	// OnState is called when the state of the app changes, OnRestore while stores are restored, and
	// OnError for each error, even if the app recovers from it. They are called one at a time and must
	// return quickly.
	OnState   func(from, to State)
	OnRestore func(report.RestoreProgress)
	OnError   func(error)

	// ExpectedProblems has problems that are normal for this app, so that its health, its metrics and the console leave them out. An
	// entry is a kind of [report.Problem] with its subject, such as "skipped-records:parse", or only a kind. Default: none.
	ExpectedProblems []string

	tuning tuning
}

// QueryPort configures the query port of a process. The process publishes its address in the consumer group.
type QueryPort struct {
	// Listen is the address, HOST:PORT or "off". Port 0 chooses a free port. With "off", other processes get an
	// [ErrNotOwner] for the keys of this one.
	//
	// Default: with a Token or a KeyStore, a free port at the IP address from which this process connects
	// to the brokers. Otherwise a free port at 127.0.0.1, which shows no records if Config.TLS or Config.SASL is set.
	Listen string
	// Advertise is the address, HOST:PORT, at which other processes reach Listen. It is
	// required if Listen is all interfaces. Default: the address of Listen.
	// Port 0 stands for the port that Listen has opened.
	Advertise string
	// Token is a random secret of at least 16 bytes that callers must know. All processes need the
	// same one. They sign their requests with it and never send it. Default: none.
	Token string
	// KeyStore is a PEM file with the private key and the certificate of this process, for the host of the
	// port. It turns on TLS. Without a Token, callers need a client certificate. Changes of
	// the file apply to new connections. Default: no encryption.
	KeyStore string
	// TrustStore is a PEM file with the authorities of the certificates of other processes and of
	// callers. It is required with KeyStore.
	TrustStore string
}

// tuning has the values that only tests change, because they cannot wait for the real ones.
type tuning struct {
	Now func() time.Time
	// DiskTimeout is the time that tasks wait for free space, and StopTimeout limits the last commit.
	DiskTimeout, StopTimeout time.Duration
	// DrainPatience is how long the drain at a stop may make no progress. In total, it may take half of StopTimeout.
	DrainPatience time.Duration
	// AcceptableLag is the number of changelog records that a copy of a task's state may lack to count as caught up. A task
	// moves at once to a process that has caught up. Any other process restores the state first.
	AcceptableLag int64
	// WarmUps is the number of copies that all processes together restore at the same time for tasks that are going to move.
	WarmUps int
	// Patience is how long work may wait without progress before that is a problem.
	Patience time.Duration
	// QueryListener replaces the query port's socket, unless it is nil.
	QueryListener net.Listener
}

var defaultTuning = tuning{
	Now: time.Now, DiskTimeout: 10 * time.Minute, StopTimeout: 30 * time.Second, AcceptableLag: 10_000, WarmUps: 2, Patience: symptom.DefaultPatience,
	DrainPatience: 3 * time.Second,
}

// LoadProperties reads how to connect from a client.properties file of Apache Kafka. It sets Bootstrap, TLS, SASL and SchemaRegistry.
// It ignores other settings, but returns an error if a setting for TLS or SASL is not supported. The mechanism AWS_MSK_IAM needs an
// import of package awslogin.
func LoadProperties(path string) (Config, error) {
	c, err := properties.Load(path)
	if err != nil {
		return Config{}, fmt.Errorf("stream: %w", err)
	}
	return Config{Bootstrap: c.Bootstrap, TLS: c.TLS, SASL: c.SASL, SchemaRegistry: (*serde.Registry)(c.Registry)}, nil
}

// complete fills in the defaults. Its error has a line for each mistake.
func (c *Config) complete() error { return errors.Join(member.CheckAppID(c.AppID), c.completeOthers()) }

// completeOthers fills in the defaults and checks every field but AppID.
func (c *Config) completeOthers() error {
	var wrong mistakes
	number(&wrong, "StandbyReplicas", &c.StandbyReplicas, 0, 0)
	number(&wrong, "TransactionTimeout", &c.TransactionTimeout, 10*time.Second, time.Millisecond)
	number(&wrong, "CommitInterval", &c.CommitInterval, 100*time.Millisecond, time.Millisecond)
	number(&wrong, "CheckpointInterval", &c.CheckpointInterval, 30*time.Second, time.Millisecond)
	number(&wrong, "Workers", &c.Workers, runtime.GOMAXPROCS(0), 1)
	number(&wrong, "ReplicationFactor", &c.ReplicationFactor, -1, -1) // -1 is the default of the cluster
	number(&wrong, "SessionTimeout", &c.SessionTimeout, 10*time.Second, 100*time.Millisecond)
	number(&wrong, "OrderDelay", &c.OrderDelay, progress.DefaultLimits.Order, time.Nanosecond)
	number(&wrong, "IdleTimeout", &c.IdleTimeout, progress.DefaultLimits.Idle, time.Nanosecond)
	number(&wrong, "StartTimeout", &c.StartTimeout, time.Minute, time.Millisecond)
	number(&wrong, "MemoryBytes", &c.MemoryBytes, budget.Default(), budget.Smallest)

	c.Compression = cmp.Or(c.Compression, record.CodecSnappy.String())
	if _, ok := record.ParseCodec(c.Compression); !ok {
		wrong.add("Compression is %q: use none, gzip, snappy, lz4 or zstd", c.Compression)
	}
	if c.tuning.Now == nil {
		c.tuning = defaultTuning
	}
	if strings.ContainsFunc(c.InstanceID, member.NotInName) || len(c.InstanceID) > 64 {
		wrong.add("InstanceID is %q: use at most 64 letters, digits, '.', '_' and '-'", c.InstanceID)
	}
	if len(c.Bootstrap) == 0 {
		wrong.add("Bootstrap is empty: set the address, HOST:PORT, of at least one broker")
	}
	if c.Guarantee > AtLeastOnce {
		wrong.add("Guarantee is %d: use ExactlyOnce or AtLeastOnce", c.Guarantee)
	}
	if c.Guarantee == ExactlyOnce && c.TransactionTimeout < 2*c.CommitInterval {
		wrong.add("TransactionTimeout is %v: use at least twice CommitInterval, which is %v", c.TransactionTimeout, c.CommitInterval)
	}
	if c.Workers > member.MaxWorkers {
		wrong.add("Workers is %d: use at most %d", c.Workers, member.MaxWorkers)
	}
	if c.StandbyReplicas > 16 {
		wrong.add("StandbyReplicas is %d: use at most 16", c.StandbyReplicas)
	}
	if c.Stores != nil && c.StateDir != "" {
		wrong.add("StateDir is %q and Stores is set: set only one of them", c.StateDir)
	}
	for _, p := range c.ExpectedProblems {
		if kind, _, _ := strings.Cut(p, ":"); !status.IsKind(kind) {
			wrong.add("ExpectedProblems has %q, which is not a kind of problem: use KIND or KIND:SUBJECT, as /health shows them", p)
		}
	}
	c.checkQueries(&wrong)
	c.checkLiveness(&wrong)
	return errors.Join(wrong...)
}

// mistakes are errors about fields of a Config.
type mistakes []error

func (m *mistakes) add(format string, arguments ...any) {
	*m = append(*m, fmt.Errorf("stream: Config."+format, arguments...))
}

// number fills in the default of a field and checks its minimum.
func number[T ~int | ~int16 | ~int64](wrong *mistakes, name string, field *T, standard, least T) {
	*field = cmp.Or(*field, standard)
	if *field < least {
		wrong.add("%s is %v: use at least %v", name, *field, least)
	}
}

// checkQueries checks the settings of the query port.
func (c *Config) checkQueries(wrong *mistakes) {
	if n := len(c.Query.Token); n > 0 && n < status.MinTokenLength {
		wrong.add("Query.Token is too short: use at least %d random bytes, for example from `openssl rand -hex 16`", status.MinTokenLength)
	}
	if (c.Query.KeyStore == "") != (c.Query.TrustStore == "") {
		wrong.add("Query.KeyStore is %q and Query.TrustStore is %q: set both", c.Query.KeyStore, c.Query.TrustStore)
	}
	if c.Query.Listen == query.Off && c.Query.Advertise == "" {
		return
	}
	for _, a := range []struct{ name, address string }{{"Query.Listen", c.Query.Listen}, {"Query.Advertise", c.Query.Advertise}} {
		if a.address == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(a.address); err != nil || len(c.queryPort().Published(a.address)) > assign.MaxAddress {
			wrong.add("%s is %q: use HOST:PORT", a.name, a.address)
		}
	}
	host, _, err := net.SplitHostPort(c.Query.Listen)
	switch {
	case c.Query.Listen == "" && c.Query.Advertise != "":
		wrong.add("Query.Advertise is %q and Query.Listen is empty: set both", c.Query.Advertise)
	case err != nil || c.Query.Advertise != "":
	case host == "" || net.ParseIP(host).IsUnspecified():
		wrong.add("Query.Listen is %q, which is all interfaces: set Query.Advertise to the address that other processes connect to", c.Query.Listen)
	}
}

// checkLiveness checks the address of the liveness port.
func (c *Config) checkLiveness(wrong *mistakes) {
	if c.LivenessListen == "" || c.LivenessListen == member.LivenessOff {
		return
	}
	if host, _, err := net.SplitHostPort(c.LivenessListen); err != nil || net.ParseIP(host).IsUnspecified() {
		wrong.add("LivenessListen is %q: use :PORT, HOST:PORT with a host that other processes connect to, or %q", c.LivenessListen, member.LivenessOff)
	}
}

// codec is the codec of a complete configuration.
func (c *Config) codec() record.Codec {
	codec, _ := record.ParseCodec(c.Compression)
	return codec
}

func (c *Config) queryPort() query.Port { return query.Port(c.Query) }

func newClient(cfg Config) (*client.Client, error) { return client.New(cfg.client()) }

func (c *Config) client() client.Config {
	return client.Config{
		Bootstrap: c.Bootstrap, Dialer: c.Dialer, TLS: c.TLS, SASL: c.SASL,
		ClientID: c.AppID, Logger: c.Logger.With().Str("app", c.AppID).Logger(), RetryTimeout: c.StartTimeout,
	}
}
