// Package catalog guards the events of an entity. It keeps what must be known about them in the topic <entity>-catalog: which app may
// write them, which types they can have, and where rescales have split their partitions.
//
// The plan of an app is the wrong place for that. A reset deletes it, a savepoint rewinds it, and another app does not see it, while the
// events stay.
//
// # One writer
//
// Kafka has no conditional write, so the entries of the catalog are numbered, and of several with the same number only the first one
// counts. A writer appends the next number and reads the topic to see whether it has won.
//
// Each process of an app adds an entry after it has joined its group, and before it opens a task. Another app, or an import, reads the
// catalog, checks that this group is empty, and adds its own entry. If a process joins in between, one of the two loses, reads again, and
// refuses to continue.
//
// # Types
//
// If a program can read every type in the catalog, it starts without looking at any event. Otherwise the events decide: [Guard.Check]
// reads them all. So a type that was never recorded can be removed, and a rollback works until a new type or field has been recorded.
//
// While the former program is running, it can record such an event right after that check. A task then refuses that key, because its
// decoder is strict. The catalog keeps the former types, so that the next start checks the events that have been added since.
package catalog

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Entry is a record of a catalog. The zero value stands for an empty catalog.
type Entry struct {
	// Number is one more than that of the entry before. Writer is a random text, by which the writer recognizes its entry.
	Number int64  `json:"number"`
	Writer string `json:"writer"`
	// App may record events. It is "" if no app has run the entity yet.
	App string `json:"app,omitempty"`
	// Importing is set from the beginning of an import to its end.
	Importing bool `json:"importing,omitempty"`
	// Program is left out of the record if it has not changed.
	Program *Program `json:"program,omitempty"`
}

// Program describes the last program that has run the entity or imported events.
type Program struct {
	Types []entityinfo.Type `json:"types"`
	// Earlier are types of events that it would misread, and that another program could still record. The events before the offsets in
	// Checked do not have them. CheckedIn is the id of their topic.
	Earlier   []entityinfo.Type `json:"earlier,omitempty"`
	Checked   []int64           `json:"checked,omitempty"`
	CheckedIn string            `json:"checked_in,omitempty"`
	// Partitions is the number of partitions that the topic of commands with the id CommandsID had. Both are empty if there was none.
	Partitions int    `json:"partitions,omitempty"`
	CommandsID string `json:"commands_id,omitempty"`
	// Splits is passed on from each program to the next.
	Splits Splits `json:"splits,omitzero"`
}

// Read returns the entry that is in effect.
func Read(ctx context.Context, c *client.Client, entity string) (Entry, error) {
	name := entity + entityinfo.CatalogSuffix
	topics, err := c.Topics(ctx, name)
	if err != nil || topics[name] == nil {
		return Entry{}, err
	}
	if n := len(topics[name].Partitions); n != 1 {
		return Entry{}, fmt.Errorf("topic %q has %d partitions and needs one, so it probably belongs to something else: give the entity another name", name, n)
	}
	return read(ctx, c, entity, func(Entry) {})
}

// read is Read for a topic that exists. It passes each entry that counts to a function.
func read(ctx context.Context, c *client.Client, entity string, each func(Entry)) (last Entry, err error) {
	_, err = c.ReadToEnd(ctx, client.Partition{Topic: entity + entityinfo.CatalogSuffix}, 0, func(r *plan.Record) error {
		var e Entry
		if json.Unmarshal(r.Value, &e) == nil && e.Number > last.Number {
			if e.Program == nil {
				e.Program = last.Program
			}
			last = e
			each(e)
		}
		return nil
	})
	return last, err
}

// ErrChanged means that another process has added an entry first.
var ErrChanged = errors.New("another process has just begun to use the entity")

// Topic describes the topic of a catalog. Compaction would remove the first entry with a number, and keep a later one.
func Topic(entity string, replication int16) client.NewTopic {
	return client.NewTopic{Name: entity + entityinfo.CatalogSuffix, Partitions: 1, Replication: replication, Config: plantopic.Config("delete")}
}

// Replace makes next the entry after last, and returns it with its number. The topic must exist. The error is [ErrChanged] if last was no
// longer in effect.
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
	w, err := c.NewWriter(entity+entityinfo.CatalogSuffix, record.CodecLZ4)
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
	x, _ := json.Marshal(a) // they have only plain fields
	y, _ := json.Marshal(b)
	return string(x) == string(y)
}

// Members returns the number of processes that an app has.
func Members(ctx context.Context, c *client.Client, app string) (int, error) {
	if app == "" {
		return 0, nil
	}
	if _, err := c.CommittedSoFar(ctx, app, nil); err != nil { // it waits for the coordinator, which a new Kafka has only on demand
		return 0, err
	}
	group, err := c.DescribeGroup(ctx, app)
	if errors.Is(err, client.ErrUnknownGroup) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return len(group.Members), nil
}
