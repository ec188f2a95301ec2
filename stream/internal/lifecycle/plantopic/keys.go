package plantopic

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// maxKeyNoteBytes bounds the memory of a [KeyNotes]. An input's notes normally take less than 10 kB.
const maxKeyNoteBytes = 32 << 20

// KeyNotes follows an app's notes about the partitions of its keys, see package keys. It also follows the app's skips. It is
// not safe for concurrent use.
type KeyNotes struct {
	client *client.Client
	app    string

	topicID [16]byte
	next    int64
	// notes are in the order of the topic. bytes is their stored size.
	notes []keyNote
	bytes int
	skips Skips
	// hasNewSkips is set if a skip was written after skips was read.
	hasNewSkips bool
}

type keyNote struct {
	keys.Note
	key   string
	bytes int
	// unsent is the note's encoding until the note has been read back from the topic, and nil afterwards.
	unsent []byte
}

// NewKeyNotes returns an app's KeyNotes. It doesn't ask the cluster yet.
func NewKeyNotes(c *client.Client, app string) *KeyNotes { return &KeyNotes{client: c, app: app} }

func keysPrefix(app string) string { return app + "/keys/" }

// Notes returns the notes that have been read.
func (k *KeyNotes) Notes() (notes []keys.Note) {
	for _, n := range k.notes {
		notes = append(notes, n.Note)
	}
	return notes
}

// Skips returns the skips that have been read.
func (k *KeyNotes) Skips() Skips { return k.skips }

// CatchUp reads the new notes and skips. If the plan topic is deleted, the notes remain.
func (k *KeyNotes) CatchUp(ctx context.Context) error {
	p := client.Partition{Topic: plan.ManifestTopicName(k.app)}
	topics, err := k.client.Topics(ctx, p.Topic)
	topic := topics[p.Topic]
	if err != nil || topic == nil {
		return err
	}
	if topic.ID != k.topicID {
		k.topicID = topic.ID
		k.next = 0
	}
	end, err := k.client.ReadToEnd(ctx, p, k.next, k.add)
	if err != nil {
		return err
	}
	if k.hasNewSkips {
		skips, err := ReadSkips(ctx, k.client, k.app)
		if err != nil {
			return err
		}
		k.skips = skips
		k.hasNewSkips = false
	}
	k.next = end
	return nil
}

func (k *KeyNotes) add(r *plan.Record) error {
	key := string(r.Key)
	if strings.HasPrefix(key, skipPrefix(k.app)) {
		k.hasNewSkips = true
	}
	if !strings.HasPrefix(key, keysPrefix(k.app)) {
		return nil
	}
	k.notes = slices.DeleteFunc(k.notes, func(n keyNote) bool { // there can be a stored note and a local one
		if n.key == key {
			k.bytes -= n.bytes
		}
		return n.key == key
	})
	if r.Value == nil {
		return nil
	}
	note := keyNote{key: key, bytes: len(r.Key) + len(r.Value)}
	err := json.Unmarshal(r.Value, &note.Note)
	if err == nil {
		err = note.Validate()
	}
	if err != nil {
		return invalidRecord(fmt.Errorf("the record %.200q is invalid: %w", key, err))
	}
	if k.bytes+note.bytes > maxKeyNoteBytes {
		return invalidRecord(fmt.Errorf("its notes about keys exceed %d bytes", maxKeyNoteBytes))
	}
	k.bytes += note.bytes
	k.notes = append(k.notes, note)
	return nil
}

// Append writes notes, if there are any, and catches up. If that fails, the notes still apply to this reader, and the next call
// writes them again.
func (k *KeyNotes) Append(ctx context.Context, notes []keys.Note, now time.Time) error {
	var added []keyNote
	for _, note := range notes {
		value, err := json.Marshal(note)
		if err != nil {
			return err
		}
		added = append(added, keyNote{Note: note, key: k.keyFor(note), unsent: value})
	}
	var err error
	if len(k.unsent()) > 0 { // a failed write may have arrived, and a second copy would change the order of the notes
		err = k.CatchUp(ctx)
	}
	k.notes = append(k.notes, added...) // add moves each of them to its place in the topic's order
	if err != nil {
		return err
	}
	if err := k.send(ctx, now); err != nil {
		return err
	}
	return k.CatchUp(ctx)
}

// unsent returns the notes that only this reader is known to have.
func (k *KeyNotes) unsent() (entries []entry) {
	for _, n := range k.notes {
		if n.unsent != nil {
			entries = append(entries, entry{n.key, n.unsent})
		}
	}
	return entries
}

// send writes the unsent notes.
func (k *KeyNotes) send(ctx context.Context, now time.Time) error {
	entries := k.unsent()
	if len(entries) == 0 {
		return nil
	}
	name := plan.ManifestTopicName(k.app)
	topics, err := k.client.Topics(ctx, name)
	if err != nil || topics[name] == nil { // a write would wait for a deleted topic to appear
		return err
	}
	return writeAll(ctx, k.client, k.app, entries, now)
}

// keyFor returns a new key, so that compaction can't replace a note with a later one. Only a partition's latest stray is kept,
// and a topic's latest checked offsets.
func (k *KeyNotes) keyFor(note keys.Note) string {
	prefix := keysPrefix(k.app) + note.Topic + "/"
	if note.Stray != nil {
		return fmt.Sprintf("%sstray/%d-of-%d", prefix, note.Stray.Partition, note.Partitions)
	}
	if note.Checked != nil {
		return prefix + "checked"
	}
	return prefix + rand.Text()
}

// Covers reports whether a permission covers one record.
func (s Skips) Covers(p client.Partition, offset int64) bool {
	return s.Allow(&client.UnreadableError{Topic: p.Topic, Partition: p.Partition, First: offset, Last: offset})
}

// SkippedStrays identifies the misplaced records that an app has skipped. Rebuilds and replays must skip them too.
type SkippedStrays struct {
	skips Skips
	rules map[client.Partition][]*keys.InputRule
}

// ReadSkippedStrays returns the misplaced records that `leat app skip` has let an app skip.
func ReadSkippedStrays(ctx context.Context, c *client.Client, app string) (SkippedStrays, error) {
	k := NewKeyNotes(c, app)
	if err := k.CatchUp(ctx); err != nil || len(k.skips) == 0 {
		return SkippedStrays{}, err
	}
	s := SkippedStrays{skips: k.skips, rules: map[client.Partition][]*keys.InputRule{}}
	notes := k.Notes()
	for _, note := range notes {
		if note.Stray != nil {
			p := client.Partition{Topic: note.Topic, Partition: note.Stray.Partition}
			s.rules[p] = append(s.rules[p], keys.NewRule(note.Stray.Group, notes).For(note.Topic))
		}
	}
	return s, nil
}

// Without returns a partition's records without the skipped ones. It doesn't change its argument.
func (s SkippedStrays) Without(p client.Partition, records []plan.Record) []plan.Record {
	rules := s.rules[p]
	if len(rules) == 0 {
		return records
	}
	return slices.DeleteFunc(slices.Clone(records), func(r plan.Record) bool {
		refuses := func(rule *keys.InputRule) bool { return rule.Judge(p.Partition, &r) == keys.Misplaced }
		return s.skips.Covers(p, r.Offset) && slices.ContainsFunc(rules, refuses)
	})
}

// readKeyPlacement sets [manifest.Topic.UsesMurmur2] in the running manifest's inputs for which the program adds a partitioner.
func readKeyPlacement(ctx context.Context, c *client.Client, running, program *manifest.Manifest) error {
	k := NewKeyNotes(c, running.App)
	for i := range running.Topics {
		was := &running.Topics[i]
		now := program.SameTopic(*was)
		if now == nil || was.Partitioner != record.KafkaHash || now.Partitioner == record.KafkaHash {
			continue
		}
		if err := k.CatchUp(ctx); err != nil {
			return err
		}
		was.UsesMurmur2 = keys.UsesMurmur2(k.Notes(), was.Topic, was.Partitions)
	}
	return nil
}
