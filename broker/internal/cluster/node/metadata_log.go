package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// MetadataLog is the quorum's state machine. It turns committed entries into metadata images.
//
// Each image is passed to the Listen callback, in order, along with its delta. Listen runs on its own goroutine,
// because it may open a thousand logs and must not delay raft. The image is published once Listen returns. Clients
// only see published images, so they are never directed to a partition whose log isn't open yet. A request that
// changes the metadata is answered only after the change has been published.
//
// Only the quorum calls Apply, Snapshot, Restore and LeaderChanged. All other methods are safe for concurrent use.
type MetadataLog struct {
	cfg    MetadataLogConfig
	events workqueue.Queue
	failed bool // an entry could not be applied; later ones are ignored

	image      atomic.Pointer[metadata.Image]
	published  atomic.Pointer[metadata.Image]
	leader     atomic.Int64 // leader and epoch, see packLeader
	generation atomic.Pointer[metadata.Generation]

	mu       sync.Mutex // guards watchers and stores to published
	watchers []*watcher
}

// MetadataLogConfig configures a [MetadataLog]. All fields are required.
type MetadataLogConfig struct {
	scheduling.Runtime
	Logger zerolog.Logger
	// Listen handles an image before it is published.
	Listen func(*metadata.Image, *metadata.Delta)
	// Leader is called when the leader of the metadata log changes. It must not block.
	Leader func(leader, epoch int32, image *metadata.Image)
	// Fatal is called if an entry cannot be applied. The node must stop.
	Fatal func(error)
}

// watcher waits for an image.
type watcher struct {
	wanted func(*metadata.Image) bool
	call   func(*metadata.Image)
	stop   func() bool // stops the timer; nil without a time limit
}

// NewMetadataLog returns an empty log.
func NewMetadataLog(cfg MetadataLogConfig) *MetadataLog {
	m := &MetadataLog{cfg: cfg}
	m.events.Go = cfg.Go
	m.leader.Store(packLeader(-1, -1))
	m.image.Store(metadata.Empty())
	m.published.Store(metadata.Empty())
	return m
}

// Published returns the last published image.
func (m *MetadataLog) Published() *metadata.Image { return m.published.Load() }

// Image returns the image with all committed entries. It may not be published yet.
func (m *MetadataLog) Image() *metadata.Image { return m.image.Load() }

// Apply implements [quorum.StateMachine]. If an entry can't be decoded or applied, the node stops rather than diverge
// from the other nodes.
func (m *MetadataLog) Apply(e quorum.Entry) {
	if m.failed {
		return
	}
	changes, err := metadata.Decode(e.Value)
	if err != nil {
		m.fail(fmt.Errorf("metadata entry at offset %d: %w", e.Offset, err))
		return
	}
	image, delta, err := m.Image().Apply(e.Offset, e.Epoch, changes)
	if err != nil {
		m.fail(fmt.Errorf("metadata: %w", err))
		return
	}
	m.publish(image, delta)
}

func (m *MetadataLog) fail(err error) {
	m.failed = true
	m.cfg.Logger.Error().Err(err).Msg("cannot apply a metadata log entry. Stopping this node")
	m.cfg.Fatal(err)
}

// Snapshot implements [quorum.StateMachine].
func (m *MetadataLog) Snapshot() []byte { return m.Image().Encode() }

// Restore implements [quorum.StateMachine].
func (m *MetadataLog) Restore(offset int64, _ int32, snapshot []byte) error {
	image := metadata.Empty()
	if len(snapshot) > 0 {
		var err error
		if image, err = metadata.DecodeImage(snapshot); err != nil {
			return err
		}
	}
	if offset > 0 { // a node that has yet to join starts at offset 0
		if err := m.enterGeneration(image.Generation()); err != nil {
			return err
		}
	}
	m.publish(image, metadata.Diff(m.Image(), image))
	return nil
}

// LeaderChanged implements [quorum.StateMachine].
func (m *MetadataLog) LeaderChanged(leader, epoch int32) {
	m.leader.Store(packLeader(leader, epoch))
	m.cfg.Leader(leader, epoch, m.Image())
}

// Leader returns the leader of the metadata log and its epoch, as far as this node knows; -1 for
// unknown.
func (m *MetadataLog) Leader() (leader, epoch int32) {
	packed := m.leader.Load()
	return int32(packed >> 32), int32(packed)
}

func packLeader(leader, epoch int32) int64 { return int64(leader)<<32 | int64(uint32(epoch)) }

func (m *MetadataLog) publish(image *metadata.Image, delta *metadata.Delta) {
	m.image.Store(image)
	m.events.Put(func() {
		m.cfg.Listen(image, delta)
		var due []*watcher
		m.mu.Lock()
		m.published.Store(image)
		m.watchers = slices.DeleteFunc(m.watchers, func(w *watcher) bool {
			if !w.wanted(image) {
				return false
			}
			due = append(due, w)
			return true
		})
		m.mu.Unlock()
		for _, w := range due {
			if w.stop != nil {
				w.stop()
			}
			w.call(image)
		}
	})
}

// WhenPublished runs the callback once the entry at offset has been published.
func (m *MetadataLog) WhenPublished(offset int64, call func()) {
	m.When(func(image *metadata.Image) bool { return image.Offset() >= offset }, 0, func(*metadata.Image) { call() })
}

// When runs the callback once, with the first published image that satisfies wanted. This may happen before When
// returns. If no such image appears within atMost, the callback receives the latest image instead. An atMost of 0
// means no timeout. Neither function may block.
func (m *MetadataLog) When(wanted func(*metadata.Image) bool, atMost time.Duration, call func(*metadata.Image)) {
	m.mu.Lock()
	if image := m.Published(); wanted(image) {
		m.mu.Unlock()
		call(image)
		return
	}
	defer m.mu.Unlock()
	w := &watcher{wanted: wanted, call: call}
	m.watchers = append(m.watchers, w)
	if atMost > 0 {
		w.stop = m.cfg.AfterFunc(atMost, func() { m.expire(w) })
	}
}

// expire runs the callback of a watcher that has timed out, unless it has already run.
func (m *MetadataLog) expire(w *watcher) {
	m.mu.Lock()
	n := slices.Index(m.watchers, w)
	if n >= 0 {
		m.watchers = slices.Delete(m.watchers, n, n+1)
	}
	m.mu.Unlock()
	if n >= 0 {
		w.call(m.Published())
	}
}

// Close returns after the listener has handled all images so far. Later images are neither passed
// to the listener nor published.
func (m *MetadataLog) Close() { m.events.Close(func() {}) }
