// Package catalog protects an entity's events from programs that would corrupt or misread them. The topic
// <entity>-catalog records which app may write the events, which types they can have, and where rescales have split
// their partitions.
//
// This information can't live in the app's plan, because the events outlive the plan. A reset deletes the plan, a
// savepoint rewinds it, and other apps don't see it.
//
// # One writer
//
// Kafka has no conditional write, so catalog entries are numbered. If several entries have the same number, only the
// first one counts. A writer appends the next number and then reads the topic to see whether it won.
//
// Each of an app's processes adds an entry after joining its group and before opening a task. To take the entity
// over, another app or an import reads the catalog, checks that the owner's group is empty, and adds its own entry.
// If one of the owner's processes joins in between, the two race for the same number. The loser rereads the catalog
// and refuses to continue.
//
// # Lost topics
//
// The catalog also records the events topic's ID, which tells a lost topic from one that has yet to be created. Only an
// import changes that ID. A vault has a catalog for this purpose alone. See [Original].
//
// # Types
//
// If a program can read every type in the catalog, it starts without looking at any event. Otherwise [Guard.Check]
// scans the events for one that the program would misread. A type that was never recorded can therefore be removed,
// and a rollback works until a new type or field has been recorded.
//
// If the previous program is still running, it may record an unreadable event right after the scan. Decoding is
// strict, so the task will refuse that event's key. The catalog remembers the previous types so that the next start
// can check the events added since the scan.
package catalog

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// Entry is a record of a catalog. The zero value stands for an empty catalog.
type Entry struct {
	// Number is the previous entry's number plus one. Writer is a random string by which a writer recognizes its own
	// entry.
	Number int64  `json:"number"`
	Writer string `json:"writer"`
	// App is the app that may record events, or "" if no app has run the entity yet.
	App string `json:"app,omitempty"`
	// Importing is set from the beginning of an import to its end.
	Importing bool `json:"importing,omitempty"`
	// Program is left out of the record if it has not changed.
	Program *Program `json:"program,omitempty"`
	// Identity stays in effect until a later entry has another one. It is zero until an app has recorded one.
	Identity Identity `json:"identity,omitzero"`
}

// Program describes the last program that has run the entity or imported events.
type Program struct {
	Types []entityinfo.Type `json:"types"`
	// Earlier lists event types that this program would misread, but that a previous program may still be recording. A
	// scan found no such event below the offsets in Checked, so the next scan can resume there. CheckedIn is the ID of
	// the scanned topic.
	Earlier   []entityinfo.Type `json:"earlier,omitempty"`
	Checked   []int64           `json:"checked,omitempty"`
	CheckedIn string            `json:"checked_in,omitempty"`
	// Partitions and CommandsID are the command topic's partition count and ID, or zero if the topic didn't exist. The
	// next program uses them to detect partitions that were added without a rescale.
	Partitions int    `json:"partitions,omitempty"`
	CommandsID string `json:"commands_id,omitempty"`
	// Splits records all of the entity's rescales so far. Each program copies it from the previous program's entry.
	Splits Splits `json:"splits,omitzero"`
}

// Read returns the entry that is in effect.
func Read(ctx context.Context, c *client.Client, entity string) (Entry, error) {
	name := entityinfo.Catalog.Of(entity)
	topics, err := c.Topics(ctx, name)
	if err != nil || topics[name] == nil {
		return Entry{}, err
	}
	if n := len(topics[name].Partitions); n != 1 {
		return Entry{}, fmt.Errorf("topic %q has %d partitions and needs one, so it probably belongs to something else: give the entity another name", name, n)
	}
	return read(ctx, c, entity, func(Entry) {})
}

// read returns the entry in effect, and calls each for every valid entry on the way. The catalog topic must exist.
func read(ctx context.Context, c *client.Client, entity string, each func(Entry)) (last Entry, err error) {
	_, err = c.ReadToEnd(ctx, client.Partition{Topic: entityinfo.Catalog.Of(entity)}, 0, func(r *plan.Record) error {
		var e Entry
		isValid := json.Unmarshal(r.Value, &e) == nil && plan.ValidName(e.App)
		if isValid && e.Number > last.Number {
			if e.Program == nil {
				e.Program = last.Program
			}
			e.Identity = cmp.Or(e.Identity, last.Identity)
			last = e
			each(e)
		}
		return nil
	})
	return last, err
}

// ErrChanged means that another process has added an entry first.
var ErrChanged = errors.New("another process has just begun to use the entity")

// Topic returns the settings for a catalog topic. The topic must not be compacted: if two entries have the same
// number, compaction would remove the winner and keep the loser.
func Topic(entity string, replication int16) client.NewTopic {
	return client.NewTopic{Name: entityinfo.Catalog.Of(entity), Partitions: 1, Replication: replication, Config: plantopic.Config("delete")}
}

// Replace appends next as the successor of last, and returns it with its number set. It returns [ErrChanged] if last
// is no longer in effect. The topic must exist.
func Replace(ctx context.Context, c *client.Client, entity string, last, next Entry) (Entry, error) {
	next.Number = last.Number + 1
	next.Writer = rand.Text()
	short := next
	if samePrograms(last.Program, next.Program) {
		short.Program = nil
	}
	value, err := json.Marshal(short)
	if err != nil {
		return next, err
	}
	w, err := c.NewWriter(entityinfo.Catalog.Of(entity), record.CodecLZ4)
	if err != nil {
		return next, err
	}
	defer w.Close()
	if err := w.Write(ctx, plan.Record{Timestamp: time.Now().UnixMilli(), Key: []byte(entity), Value: value}); err != nil {
		return next, err
	}
	won := false
	if _, err = read(ctx, c, entity, func(e Entry) { won = won || e.Writer == next.Writer }); err == nil && !won {
		err = ErrChanged
	}
	return next, err
}

func samePrograms(a, b *Program) bool {
	x, _ := json.Marshal(a) // can't fail: all fields are plain values
	y, _ := json.Marshal(b)
	return string(x) == string(y)
}
