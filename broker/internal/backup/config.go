package backup

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Config configures a [Service].
type Config struct {
	// Bucket is nil if this node takes no part in a backup. URL names it in messages.
	Bucket bucket.Bucket
	URL    string
	// Interval is the time between two cuts. Retention is how far back a restore can go.
	Interval, Retention time.Duration
	// Context cancels requests to the bucket when the node stops.
	Context context.Context
	Limits  Limits

	// The node sets the remaining fields.
	scheduling.Runtime
	NodeID  int32
	DataDir DataDir
	Cluster Cluster
	// Hold is [replica.Manager.Hold].
	Hold func() *replica.Hold
	// TopicDefaults holds the default topic settings that this node was started with.
	TopicDefaults map[string]string
	Random        io.Reader
	Logger        zerolog.Logger
}

// DataDir is a node's data directory.
type DataDir struct {
	FS   vfs.FS
	Path string
}

// Cluster connects a [Service] to its node and to the other nodes. It is safe for concurrent use.
type Cluster interface {
	// Leads reports whether this node is the active controller, and in which epoch.
	Leads() (epoch int32, ok bool)
	// Confirm returns nil if a majority of the quorum agrees that this node still leads in that epoch.
	Confirm(epoch int32) error
	// Image returns this node's newest metadata. Published returns the metadata that its replicas have acted on.
	Image() *metadata.Image
	Published() *metadata.Image
	// Ask passes a message to another node's [Service.Handle].
	Ask(node int32, message []byte, timeout time.Duration) ([]byte, error)
}

// Limits bounds the size of objects and rounds. Zero fields have defaults. The simulator uses tiny values.
type Limits struct {
	// PackBytes and ExtentBytes are the sizes at which a new shared pack or extent is begun. They default to 64 and 16 MiB.
	PackBytes, ExtentBytes int64
	// RoundBytes and RoundFiles limit what a broker uploads in one round, so that a failure wastes little work and few
	// files stay open. They default to 1 GiB and 4,096.
	RoundBytes int64
	RoundFiles int
	// SmallExtents is how many small extents a chain may end with before they are merged. The default is 128.
	SmallExtents int
	// WastedBytes is how much larger than twice its log a chain may be before it is rewritten. The default is 1 MiB.
	WastedBytes int64
	// Deltas is how many deltas may follow a complete manifest. The default is 100.
	Deltas int64
}

func (l *Limits) fill() {
	l.PackBytes = cmp.Or(l.PackBytes, 64<<20)
	l.ExtentBytes = cmp.Or(l.ExtentBytes, 16<<20)
	l.RoundBytes = cmp.Or(l.RoundBytes, 1<<30)
	l.RoundFiles = cmp.Or(l.RoundFiles, 4096)
	l.SmallExtents = cmp.Or(l.SmallExtents, 128)
	l.WastedBytes = cmp.Or(l.WastedBytes, 1<<20)
	l.Deltas = cmp.Or(l.Deltas, 100)
}

func (l *Limits) isSmall(e extent) bool { return e.Size < l.ExtentBytes/2 }

// store returns the bucket, for requests that end with ctx.
func (c *Config) store(ctx context.Context) Store {
	return Store{Bucket: c.Bucket, Context: ctx, Runtime: c.Runtime, windowBytes: brokerWindowBytes}
}

// tidyInterval is how often expired objects are looked for. It is an hour with the default retention.
func (c *Config) tidyInterval() time.Duration { return min(c.Retention/24, time.Hour) }

// maxAge is the age at which the backup counts as late.
func (c *Config) maxAge() time.Duration { return 6 * c.Interval }
