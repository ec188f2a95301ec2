package eventlog

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"io"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
)

// After an import, a stream may send all of its commands again. The entity recognizes them by the rows in the topic
// <entity>-decided, so an import has to restore those rows too.
//
// Each event names its command, and the import writes that command's row in the same transaction as the event. A
// rejected command has left no event, but might be accepted if it were decided against the imported state. So an export
// adds a note for each stream command without events.

func (l *Log) decidedTopic() string { return entityinfo.Decided.Of(l.Entity.Name) }

// decidedCommand is a row in the decided topic.
type decidedCommand struct {
	Key     string          `json:"key"`
	ID      string          `json:"id"`
	Outcome json.RawMessage `json:"outcome"`
}

func (c decidedCommand) rowKey() []byte { return entityinfo.AppendOutcomeKey(nil, c.Key, c.ID) }

func (c decidedCommand) decode() (o entityinfo.Outcome, err error) {
	if err := json.Unmarshal(c.Outcome, &o); err != nil {
		return o, fmt.Errorf("the outcome of command %.100q for key %.100q is damaged: %w", c.ID, c.Key, err)
	}
	return o, nil
}

// eachDecided passes the rows in the decided topic to a function. The topic need not exist.
func (l *Log) eachDecided(ctx context.Context, each func(decidedCommand, entityinfo.Outcome) error) error {
	return l.Client.ReadTopic(ctx, l.decidedTopic(), func(r *plan.Record) error {
		key, id, isRow := entityinfo.SplitOutcomeKey(r.Key)
		if !isRow || r.Value == nil {
			return nil
		}
		command := decidedCommand{Key: key, ID: id, Outcome: r.Value}
		o, err := command.decode()
		if err != nil {
			return err
		}
		return each(command, o)
	})
}

// exportOutcomes writes a note for each stream command that recorded no event.
func (l *Log) exportOutcomes(ctx context.Context, to io.Writer) error {
	return l.eachDecided(ctx, func(command decidedCommand, o entityinfo.Outcome) error {
		if o.Events > 0 {
			return nil
		}
		return json.NewEncoder(to).Encode(note{Decided: &command})
	})
}

// outcomeWriter adds the rows that the decided topic lacks.
type outcomeWriter struct {
	*importing
	to         *offline.Writer
	partitions int32
	// known holds the rows that are already in the topic, keyed by a hash of the row key.
	known map[uint64]entityinfo.Outcome
}

func (im *importing) newOutcomeWriter(ctx context.Context, to *offline.Writer, partitions int32) (*outcomeWriter, error) {
	w := &outcomeWriter{importing: im, to: to, partitions: partitions, known: map[uint64]entityinfo.Outcome{}}
	return w, im.eachDecided(ctx, func(command decidedCommand, o entityinfo.Outcome) error {
		w.known[w.hash(command)] = o
		return nil
	})
}

func (w *outcomeWriter) hash(c decidedCommand) uint64 { return maphash.Bytes(w.seed, c.rowKey()) }

// addEvent makes an event part of its command's outcome. isNew is false if the event was stored before this import.
func (w *outcomeWriter) addEvent(ctx context.Context, e entityinfo.EncodedEvent, isNew bool) (err error) {
	command := decidedCommand{Key: e.Key, ID: e.Command}
	previous := w.known[w.hash(command)]
	isCovered := !isNew && previous.Version >= e.Version
	if e.Command == "" || isCovered {
		return nil
	}
	next := entityinfo.Outcome{Version: e.Version, Events: 1, Imported: true}
	if previous.Version == e.Version-1 {
		next.Events += previous.Events
	}
	w.known[w.hash(command)] = next
	command.Outcome, err = json.Marshal(next)
	if err != nil {
		return err
	}
	return w.put(ctx, command)
}

// addNoted adds a command from a note, unless the command already has an outcome.
func (w *outcomeWriter) addNoted(ctx context.Context, command decidedCommand) error {
	if _, found := w.known[w.hash(command)]; found {
		return nil
	}
	return w.put(ctx, command)
}

// put writes a row, and ends the transaction if it is full.
func (w *outcomeWriter) put(ctx context.Context, command decidedCommand) error {
	r := &plan.Record{Key: command.rowKey(), Value: command.Outcome, Timestamp: time.Now().UnixMilli()}
	partition := client.PartitionOf([]byte(command.Key), w.partitions)
	return w.to.Copy(ctx, client.Partition{Topic: w.decidedTopic(), Partition: partition}, r)
}
