package savepoint

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file translates every offset and topic ID that an app stores.

// translation maps a savepoint's topics and offsets to their restored copies.
type translation struct {
	*restore
	// ids holds the new ID of each topic whose offsets differ from the saved ones.
	ids map[string][16]byte
	// to translates an original offset. The result is the offset just past the copies of all earlier records.
	to func(p client.Partition, offset int64) int64
}

// translate returns a copy of a whose offsets and topic IDs refer to the restored topics.
func (tr translation) translate(a *app) (*app, error) {
	out := &app{ID: a.ID, Lasting: a.Lasting, Notes: maps.Clone(a.Notes)}
	shifts := tr.shifts(a)
	for _, o := range a.Offsets {
		if id, copied := tr.ids[o.Topic]; copied {
			if err := tr.translateOffset(&o, id, shifts[o.Topic]); err != nil {
				return nil, err
			}
		}
		out.Offsets = append(out.Offsets, o)
	}
	if err := tr.translateNotes(out); err != nil || a.Manifest == nil {
		return out, err
	}
	out.Manifest = a.Manifest.Clone()
	tr.translateInFlight(out.Manifest.Repartitions)
	tr.translateInFlight(out.Manifest.RetiredRepartitions)
	copied := map[string]manifest.TopicCopy{}
	for name, id := range tr.ids {
		copied[name] = manifest.TopicCopy{OriginalID: base64.RawURLEncoding.EncodeToString(tr.topic(name).ID), ID: base64.RawURLEncoding.EncodeToString(id[:])}
	}
	out.Manifest.Translate(copied)
	return out, nil
}

// all translates a topic's offsets, which are indexed by partition.
func (tr translation) all(topic string, offsets []int64) (translated []int64) {
	for i, offset := range offsets {
		translated = append(translated, tr.to(client.Partition{Topic: topic, Partition: int32(i)}, offset))
	}
	return translated
}

// translateInFlight translates the offsets of the records in flight in a cloned manifest's topics.
func (tr translation) translateInFlight(topics []manifest.Topic) {
	for i := range topics {
		t := &topics[i]
		if _, copied := tr.ids[t.Topic]; !copied {
			continue
		}
		t.InFlight = slices.Clone(t.InFlight)
		for j := range t.InFlight {
			t.InFlight[j].Ends = tr.all(t.Topic, t.InFlight[j].Ends)
		}
	}
}

// shifts computes [checkpoint.Input.Shift] for each copied input. All of an input's partitions share one shift,
// because after a rescale a task also reads its parent's partition.
func (tr translation) shifts(a *app) map[string]int64 {
	shifts := map[string]int64{}
	for _, o := range a.Offsets {
		t := tr.topic(o.Topic)
		if _, copied := tr.ids[o.Topic]; copied && !t.Kind.isOwn() {
			p := t.Parts[o.Partition]
			shifts[o.Topic] = max(shifts[o.Topic], o.saved.Input.Shift+p.End-tr.to(o.partition(), p.Unread))
		}
	}
	return shifts
}

func (tr translation) translateOffset(o *offset, id [16]byte, shift int64) (err error) {
	t := tr.topic(o.Topic)
	if t.Kind == sink {
		next := checkpoint.Sink{Topic: checkpoint.SinkTopicID(id)}
		if o.sink.IsFor(t.id()) {
			next.Former = o.sink.Reached(o.Offset)
		}
		o.Offset = 0
		o.sink = next
		o.Metadata, err = next.Encode()
		return err
	}
	o.Offset = tr.to(o.partition(), o.Offset)
	lacksOldest := slices.Contains(tr.filled, t) && slices.ContainsFunc(t.Parts, func(p *part) bool { return p.From > 0 })
	return o.setCheckpoint(o.saved.Translate(o.Partition, checkpoint.Copy{
		TopicID: id, Cluster: tr.cluster, Cut: lacksOldest, Mirrored: slices.Contains(tr.report.Mirrored, o.Topic), Shift: shift,
		Offset: func(partition int32, original int64) int64 {
			return tr.to(client.Partition{Topic: o.Topic, Partition: partition}, original)
		},
	}))
}

// translateNotes translates where the sources began, and how far dead letters were redriven.
func (tr translation) translateNotes(a *app) error {
	for key, note := range a.Notes {
		var byTopic plantopic.Beginnings
		var redriven plantopic.Beginning
		var translated any
		var err error
		if name, ok := strings.CutPrefix(key, plantopic.RedrivenKey(a.ID, "")); ok {
			err = json.Unmarshal([]byte(note), &redriven)
			translated = tr.translateBeginning(name, redriven)
		} else if key == plantopic.BeginningsKey(a.ID) {
			err = json.Unmarshal([]byte(note), &byTopic)
			for name, b := range byTopic {
				byTopic[name] = tr.translateBeginning(name, b)
			}
			translated = byTopic
		} else {
			continue
		}
		encoded, encodingErr := json.Marshal(translated)
		if err := cmp.Or(err, encodingErr); err != nil {
			return fmt.Errorf("the stored position %s is damaged: %w", key, err)
		}
		a.Notes[key] = string(encoded)
	}
	return nil
}

func (tr translation) translateBeginning(topic string, b plantopic.Beginning) plantopic.Beginning {
	id, copied := tr.ids[topic]
	if !copied || b.ID != plantopic.TopicID(tr.topic(topic).id()) {
		return b
	}
	return plantopic.Beginning{ID: plantopic.TopicID(id), Offsets: tr.all(topic, b.Offsets)}
}
