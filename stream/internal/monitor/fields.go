package monitor

import (
	"bytes"
	"encoding/json/jsontext"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/shape"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/engine/symptom"
)

// One value of a topic is examined in each fieldsInterval, unless it has more than largestValue bytes.
const fieldsInterval, largestValue = time.Second, 16 << 10

// fields watches the inputs for fields that are renamed or missing. It is safe for concurrent use.
type fields struct {
	mu     sync.Mutex
	topics map[string]*topicFields
	// last is the last change in any topic.
	last symptom.Change
}

type topicFields struct {
	symptom.Fields
	sampled time.Time
	// expected has an entry for each source of the topic.
	expected map[string]*symptom.ExpectedFields
}

// restart forgets all samples, and takes those of the inputs of a plan from now on.
func (f *fields) restart(p *plan.Physical, patience time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.topics = map[string]*topicFields{}
	for _, sub := range p.SubTopologies {
		for _, s := range sub.Sources {
			if f.topics[s.Name] == nil {
				f.topics[s.Name] = &topicFields{expected: map[string]*symptom.ExpectedFields{}}
			}
			f.topics[s.Name].expected[s.Operator] = symptom.NewExpectedFields(s.Fields, patience)
		}
	}
}

// SampleValue takes a value of an input topic. It is cheap enough to be called for each fetched batch.
func (m *Monitor) SampleValue(topic string, value []byte) {
	if len(value) == 0 || value[0] != '{' || len(value) > largestValue {
		return
	}
	f := &m.fields
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.topics[topic]
	if t == nil || now.Sub(t.sampled) < fieldsInterval {
		return
	}
	t.sampled = now
	names := fieldsOf(value)
	t.Add(now, topic, names)
	if t.Last.At.After(f.last.At) {
		f.last = t.Last
	}
	for _, expected := range t.expected {
		expected.Add(now, names)
	}
}

func (f *fields) lastChange() symptom.Change {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// missing returns the sources whose values no longer have a field that their type reads.
func (f *fields) missing(now time.Time) (problems []status.Problem) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.topics {
		for source, expected := range t.expected {
			if why := expected.Observe(now, t.Last); why != "" {
				problems = append(problems, status.Problem{Kind: status.MissingField, Subject: source, Detail: why})
			}
		}
	}
	return problems
}

// fieldsOf returns the paths of the fields in a JSON object and in the objects within it, such as "/customer/id". It leaves out those that are null.
func fieldsOf(value []byte) (paths []string) {
	for d := jsontext.NewDecoder(bytes.NewReader(value)); ; {
		var err error
		if next := d.PeekKind(); next == '[' || (next == '{' && d.StackDepth() == shape.Deepest) {
			err = d.SkipValue()
		} else {
			_, err = d.ReadToken()
		}
		if err != nil {
			return paths
		}
		if kind, tokens := d.StackIndex(d.StackDepth()); kind == '{' && tokens%2 == 1 && d.PeekKind() != 'n' { // that was a name
			paths = append(paths, string(d.StackPointer()))
		}
	}
}
