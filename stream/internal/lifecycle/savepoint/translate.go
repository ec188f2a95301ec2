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
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// This file translates every offset and topic ID that an app stores.

// copies maps a savepoint's topics and offsets to their restored copies.
type copies struct {
	cluster string
	// ids holds the new ID of each topic whose offsets differ from the saved ones. cut marks the copies that lack the
	// original's oldest records.
	ids map[string][16]byte
	cut map[string]bool
	// mirrored lists the topics that another tool has copied.
	mirrored []string
	// to translates an original offset. The result is the offset just past the copies of all earlier records.
	to func(p client.Partition, offset int64) int64
}

// translate returns a copy of a whose offsets and topic IDs refer to the restored topics.
func (x *index) translate(a *app, c copies) (*app, error) {
	out := &app{ID: a.ID, Lasting: a.Lasting, Notes: maps.Clone(a.Notes)}
	shifts := x.shifts(a, c)
	for _, o := range a.Offsets {
		if id, copied := c.ids[o.Topic]; copied {
			if err := x.translateOffset(&o, id, shifts[o.Topic], c); err != nil {
				return nil, err
			}
		}
		out.Offsets = append(out.Offsets, o)
	}
	if err := x.translateNotes(out, c); err != nil || a.Manifest == nil {
		return out, err
	}
	m := *a.Manifest
	out.Manifest = &m
	m.Repartitions = c.inFlight(m.Repartitions)
	m.RetiredRepartitions = c.inFlight(m.RetiredRepartitions)
	copied := map[string]deploy.TopicCopy{}
	for _, t := range x.Topics {
		if id, isCopied := c.ids[t.Name]; isCopied {
			copied[t.Name] = deploy.TopicCopy{OriginalID: base64.RawURLEncoding.EncodeToString(t.ID), ID: base64.RawURLEncoding.EncodeToString(id[:])}
		}
	}
	m.Translate(copied)
	return out, nil
}

// all translates a topic's offsets, which are indexed by partition.
func (c copies) all(topic string, offsets []int64) (translated []int64) {
	for i, offset := range offsets {
		translated = append(translated, c.to(client.Partition{Topic: topic, Partition: int32(i)}, offset))
	}
	return translated
}

// inFlight returns a copy of topics in which the offsets of the records in flight are translated.
func (c copies) inFlight(topics []deploy.ManifestTopic) []deploy.ManifestTopic {
	topics = slices.Clone(topics)
	for i := range topics {
		t := &topics[i]
		if _, copied := c.ids[t.Topic]; !copied {
			continue
		}
		t.InFlight = slices.Clone(t.InFlight)
		for j := range t.InFlight {
			t.InFlight[j].Ends = c.all(t.Topic, t.InFlight[j].Ends)
		}
	}
	return topics
}

// shifts computes [checkpoint.Input.Shift] for each copied input. All of an input's partitions share one shift,
// because after a rescale a task also reads its parent's partition.
func (x *index) shifts(a *app, c copies) map[string]int64 {
	shifts := map[string]int64{}
	for _, o := range a.Offsets {
		if t := x.topic(o.Topic); !t.Kind.isOwn() {
			if _, copied := c.ids[o.Topic]; copied {
				p := t.Parts[o.Partition]
				shifts[o.Topic] = max(shifts[o.Topic], o.saved.Input.Shift+p.End-c.to(o.partition(), p.Unread))
			}
		}
	}
	return shifts
}

func (x *index) translateOffset(o *offset, id [16]byte, shift int64, c copies) (err error) {
	if t := x.topic(o.Topic); t.Kind == sink {
		next := checkpoint.Sink{Topic: checkpoint.SinkTopicID(id)}
		if o.sink.IsFor(t.id()) {
			next.Former = o.sink.Reached(o.Offset)
		}
		o.Offset = 0
		o.sink = next
		o.Metadata, err = next.Encode()
		return err
	}
	o.Offset = c.to(o.partition(), o.Offset)
	return o.setCheckpoint(o.saved.Translate(o.Partition, checkpoint.Copy{
		TopicID: id, Cluster: c.cluster, Cut: c.cut[o.Topic], Mirrored: slices.Contains(c.mirrored, o.Topic), Shift: shift,
		Offset: func(partition int32, original int64) int64 {
			return c.to(client.Partition{Topic: o.Topic, Partition: partition}, original)
		},
	}))
}

// translateNotes translates where the sources began, and how far dead letters were redriven.
func (x *index) translateNotes(a *app, c copies) error {
	for key, note := range a.Notes {
		var byTopic plantopic.Beginnings
		var redriven plantopic.Beginning
		var translated any
		var err error
		if name, ok := strings.CutPrefix(key, plantopic.RedrivenKey(a.ID, "")); ok {
			err = json.Unmarshal([]byte(note), &redriven)
			translated = x.translateBeginning(name, redriven, c)
		} else if key == plantopic.BeginningsKey(a.ID) {
			err = json.Unmarshal([]byte(note), &byTopic)
			for name, b := range byTopic {
				byTopic[name] = x.translateBeginning(name, b, c)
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

func (x *index) translateBeginning(topic string, b plantopic.Beginning, c copies) plantopic.Beginning {
	id, copied := c.ids[topic]
	if !copied || b.ID != plantopic.TopicID(x.topic(topic).id()) {
		return b
	}
	return plantopic.Beginning{ID: plantopic.TopicID(id), Offsets: c.all(topic, b.Offsets)}
}
