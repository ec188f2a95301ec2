package plantopic

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Log keeps an app's [transition.Record] in its plan topic. It is safe for concurrent use.
//
// Kafka has no conditional write, so the order of the log decides instead. Each attempt to replace the record is appended
// under a key of its own, APP/lifecycle/REVISION/RANDOM. The current record is the first one with the highest revision:
//
//	shop/lifecycle/7/a     replaced
//	shop/lifecycle/8/b     current
//	shop/lifecycle/8/c     ignored, because its writer came second
//	shop/lifecycle/5/d     ignored, because its writer was frozen for a while
//
// A writer learns whether it has won by reading the topic again. Because the keys differ, compaction can't replace a
// winner with a loser. Each attempt is followed by tombstones for the lower revisions, which are obsolete whoever wins.
type Log struct {
	client *client.Client
	app    string
	// turn is a lock for seen that can be given up when a context ends.
	turn *semaphore.Weighted
	seen logContents
}

// logContents summarizes the plan topic up to an offset.
type logContents struct {
	topicID [16]byte
	next    int64
	// revision, key and value belong to the current record.
	revision int64
	key      string
	value    []byte
	// attempts has the revision of each key that has no tombstone yet.
	attempts map[string]int64
	// markers stand in for the record until the first commit, if a release before 0.2 has run the app.
	markers legacy.Markers
}

// maxAttempts bounds a reader's memory. The console reads plan topics inside a broker, and any client can write them.
const maxAttempts = 1000

// NewLog returns an app's Log. It doesn't ask the cluster yet.
func NewLog(c *client.Client, app string) *Log {
	return &Log{client: c, app: app, turn: semaphore.NewWeighted(1)}
}

func lifecyclePrefix(app string) string { return app + "/lifecycle/" }

// IsLifecycleKey reports whether a key in an app's plan topic belongs to its [Log].
func IsLifecycleKey(app, key string) bool { return strings.HasPrefix(key, lifecyclePrefix(app)) }

// Read implements [transition.Log]. It fetches only what is new. While there is no plan topic, it returns the last record
// that it has seen, so a running app survives the topic's deletion.
func (l *Log) Read(ctx context.Context) (r transition.Record, err error) {
	if err := l.turn.Acquire(ctx, 1); err != nil {
		return r, err
	}
	defer l.turn.Release(1)
	if err := l.catchUp(ctx); err != nil {
		return r, err
	}
	if l.seen.value != nil {
		if err := json.Unmarshal(l.seen.value, &r); err != nil {
			return r, invalidRecord(fmt.Errorf("the record %.200q is invalid: %w", l.seen.key, err))
		}
	}
	r, err = l.seen.markers.Complete(r, func() (plan.Offsets, error) { return committedOffsets(ctx, l.client, l.app) })
	if err != nil {
		return transition.Record{}, withWayOut(err)
	}
	// Much code takes the app's ID from its manifest, and would act on the other app. Other faults are left to decodeManifest.
	var named struct {
		Format int
		App    string
	}
	if json.Unmarshal(r.Manifest, &named) == nil && named.Format == manifest.Format && named.App != l.app {
		return transition.Record{}, invalidRecord(fmt.Errorf("it belongs to app %.100q", named.App))
	}
	r.Revision = l.seen.revision
	return r, nil
}

// invalidRecord returns the [manifest.ErrUnreadable] for stored data that this release can't have written.
func invalidRecord(cause error) error {
	return withWayOut(fmt.Errorf("%w: %w", manifest.ErrMalformed, cause))
}

// withWayOut adds the remedy to a [manifest.ErrMalformed].
func withWayOut(err error) error {
	if !errors.Is(err, manifest.ErrMalformed) {
		return err
	}
	return fmt.Errorf("%w: check who writes to the topic APP-plan; unless it was a newer Leat, "+
		"you can discard the plan with `leat topic delete APP-plan`, and start the app, which will say what else it needs", err)
}

// Swap implements [transition.Log]. The plan topic must exist.
func (l *Log) Swap(ctx context.Context, next transition.Record) error {
	if err := manifest.CheckNewSize(next.Manifest); err != nil { // nobody could read it again
		return err
	}
	var value bytes.Buffer
	encoder := json.NewEncoder(&value)
	encoder.SetEscapeHTML(false) // keep the manifest's bytes, which are compared at each start
	if err := encoder.Encode(next); err != nil {
		return err
	}
	if err := l.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.turn.Release(1)
	key := fmt.Sprintf("%s%d/%s", lifecyclePrefix(l.app), next.Revision, rand.Text())
	entries := []entry{{key, value.Bytes()}}
	for earlier, revision := range l.seen.attempts {
		if revision < next.Revision {
			entries = append(entries, entry{key: earlier})
		}
	}
	if err := writeAll(ctx, l.client, l.app, entries, time.Now()); err != nil {
		return err
	}
	if err := l.catchUp(ctx); err != nil {
		return err
	}
	if l.seen.key != key {
		return transition.ErrConflict
	}
	return l.lockOut(ctx, next)
}

// Encode returns a manifest's encoding, or an error if the log couldn't store it. Call it before the deploy changes anything.
func (l *Log) Encode(ctx context.Context, m *manifest.Manifest) ([]byte, error) {
	encoded, err := m.EncodeWithinLimits()
	if err != nil || len(encoded) <= plan.MaxManifestBytes {
		return encoded, err
	}
	limit, err := l.maxBatchBytes(ctx)
	if errors.Is(err, client.ErrNotAuthorized) { // only the write can tell
		return encoded, nil
	} else if err != nil {
		return nil, err
	}
	compressed, err := record.Compress(nil, codec, encoded)
	if err != nil {
		return nil, err
	}
	if min(len(encoded), len(compressed)) > limit {
		return nil, manifest.TooLarge(fmt.Sprintf("%d compressed bytes (max.message.bytes of topic %q)", limit, plan.ManifestTopicName(l.app)))
	}
	return encoded, nil
}

// maxBatchBytes returns the plan topic's size limit, which applies after compression. The topic's owner may have raised it.
func (l *Log) maxBatchBytes(ctx context.Context) (int, error) {
	topic := plan.ManifestTopicName(l.app)
	found, err := l.client.Topics(ctx, topic) // TopicConfigs would wait for a missing topic to appear
	if err != nil || found[topic] == nil {
		return maxRowBytes, err
	}
	configs, err := l.client.TopicConfigs(ctx, topic)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(cmp.Or(configs[topic]["max.message.bytes"].Value, ownChoice["max.message.bytes"]))
}

// LockOutOldReleases keeps the releases before 0.2 from running an app whose record r has had a commit. [Log.Swap] does
// that too, but its caller may have been killed.
func (l *Log) LockOutOldReleases(ctx context.Context, r transition.Record) error {
	if err := l.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.turn.Release(1)
	return l.lockOut(ctx, r)
}

func (l *Log) lockOut(ctx context.Context, r transition.Record) error {
	if !l.seen.markers.NeedsLockout(r) {
		return nil
	}
	if err := Write(ctx, l.client, l.app, l.app, []byte(legacy.Lockout), time.Now()); err != nil {
		return err
	}
	return l.catchUp(ctx)
}

// committedOffsets returns an app's committed offsets without their checkpoints.
func committedOffsets(ctx context.Context, c *client.Client, app string) (plan.Offsets, error) {
	fetched, err := c.CommittedSoFar(ctx, app, nil)
	offsets := plan.Offsets{}
	for p, o := range fetched {
		offsets.Set(p.Topic, p.Partition, o.Offset)
	}
	return offsets, err
}

// catchUp reads until the topic's end stands still. A single pass could miss the current record, if that were replaced and
// compacted away during the pass. But an app that writes all the time must not hang the commands that read its plan, so
// catchUp stops after maxPasses. The current record would have to be compacted away during each of them.
func (l *Log) catchUp(ctx context.Context) error {
	p := client.Partition{Topic: plan.ManifestTopicName(l.app)}
	topics, err := l.client.Topics(ctx, p.Topic)
	topic := topics[p.Topic]
	if err != nil || topic == nil || len(topic.Partitions) != 1 { // a plan topic has one partition; don't read an unrelated topic
		return err
	}
	const maxPasses = 20
	for range maxPasses {
		end, err := l.client.ListOffset(ctx, p, client.LatestOffset)
		if err != nil {
			return err
		}
		if l.seen.attempts == nil || topic.ID != l.seen.topicID || end < l.seen.next {
			l.seen = logContents{topicID: topic.ID, attempts: map[string]int64{}}
		}
		if end == l.seen.next {
			return nil
		}
		start, err := l.client.ListOffset(ctx, p, client.EarliestOffset)
		if err != nil {
			return err
		}
		err = l.client.ReadRange(ctx, p, max(start, l.seen.next), end, false, func(r *plan.Record) error {
			l.seen.add(l.app, r)
			return nil
		})
		if err != nil {
			return err
		}
		l.seen.next = end
	}
	return nil
}

func (c *logContents) add(app string, r *plan.Record) {
	key := string(r.Key)
	c.markers.Add(app, key, r.Value)
	suffix, hasPrefix := strings.CutPrefix(key, lifecyclePrefix(app))
	number, _, _ := strings.Cut(suffix, "/")
	revision, err := strconv.ParseInt(number, 10, 64)
	if isAttempt := hasPrefix && err == nil; !isAttempt {
		return
	}
	if r.Value == nil {
		delete(c.attempts, key)
		return
	}
	if len(c.attempts) < maxAttempts {
		c.attempts[key] = revision
	}
	if revision > c.revision {
		c.revision = revision
		c.key = key
		c.value = bytes.Clone(r.Value)
	}
}
