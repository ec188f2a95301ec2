package monitor

import (
	"bytes"
	"encoding/json/jsontext"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/symptom"
)

// One value of a topic is examined in each fieldsInterval, unless it has more than largestValue bytes.
const fieldsInterval, largestValue = time.Second, 16 << 10

// fields watches the inputs for renamed fields. It is safe for concurrent use.
type fields struct {
	mu     sync.Mutex
	topics map[string]*topicFields
	// last is the last change in any topic.
	last symptom.Change
}

type topicFields struct {
	symptom.Fields
	sampled time.Time
}

// SampleValue takes a value of an input topic. It is cheap enough to be called for each fetched batch.
func (m *Monitor) SampleValue(topic string, value []byte) {
	if len(value) == 0 || value[0] != '{' || len(value) > largestValue {
		return
	}
	f, now := &m.fields, time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.topics[topic] == nil {
		f.topics[topic] = &topicFields{}
	}
	t := f.topics[topic]
	if now.Sub(t.sampled) < fieldsInterval {
		return
	}
	t.sampled = now
	if t.Add(now, topic, fieldsOf(value)); t.Last.At.After(f.last.At) {
		f.last = t.Last
	}
}

func (f *fields) lastChange() symptom.Change {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// fieldsOf returns the paths of the fields in a JSON object and in the objects within it, such as "/customer/id".
func fieldsOf(value []byte) (paths []string) {
	const deepest = 4
	for d := jsontext.NewDecoder(bytes.NewReader(value)); ; {
		var err error
		if next := d.PeekKind(); next == '[' || next == '{' && d.StackDepth() == deepest {
			err = d.SkipValue()
		} else {
			_, err = d.ReadToken()
		}
		if err != nil {
			return paths
		}
		if kind, tokens := d.StackIndex(d.StackDepth()); kind == '{' && tokens%2 == 1 { // that was a name
			paths = append(paths, string(d.StackPointer()))
		}
	}
}
