package run

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

// This file writes dead letters. redrive.go explains which record they have.

// longestError limits the error text in a dead letter. Errors often quote the value, which could
// make the letter too large for its topic.
const longestError = 2000

// letter is a dead letter that is being put together.
type letter struct {
	record plan.Record
	added  []plan.Header
}

func (l *letter) add(key, value string) {
	l.added = append(l.added, plan.Header{Key: key, Value: []byte(value)})
}

func (l *letter) addNumber(key string, n int64) { l.add(key, strconv.FormatInt(n, 10)) }

// letter returns the dead letter for the record. Its timestamp is the time of the failure. With that of an old record, the
// retention of the topic would delete the letter within minutes.
func (f *failure) letter() *plan.Record {
	i, l := f.I, new(letter)
	l.add(plan.HeaderOperator, f.Operator)
	l.add(plan.HeaderError, shorten(f.err.Error(), longestError))
	l.addNumber(plan.HeaderPartition, int64(i.Ctx.Task().Partition))
	var path map[int]bool
	knowsSource := i.record != nil && !f.lags
	if knowsSource {
		from := i.part.Sources[i.source]
		l.record, path = *i.record, i.pathTo(f.node, from)
		if i.Graph.Nodes[from].Kind == graph.Repartition {
			l.record.Headers = plan.WithoutStamp(l.record.Headers)
		}
		l.add(plan.HeaderTopic, i.Ctx.TopicName(i.source))
		l.addNumber(plan.HeaderOffset, i.record.Offset)
	}
	switch {
	case path != nil:
		f.addPath(l, path)
	case f.encode != nil:
		f.addInput(l, knowsSource)
	}
	if overwrites := Overwrites(i.Graph, i.code, f.node); overwrites != "" {
		l.add(plan.HeaderOverwrites, overwrites)
	}
	l.addNumber(plan.HeaderTimestamp, l.record.Timestamp)
	l.record.Headers, l.record.Timestamp = append(slices.Clip(l.record.Headers), l.added...), i.Ctx.WallTime()
	return &l.record
}

// addPath completes a letter that has the source record.
func (f *failure) addPath(l *letter, path map[int]bool) {
	l.addNumber(plan.HeaderRedrives, int64(f.I.again.count()))
	var elements []string
	for _, id := range f.I.multipliers(path, f.node) {
		elements = append(elements, strconv.Itoa(*f.I.elements[id]))
	}
	if len(elements) > 0 {
		l.add(plan.HeaderElement, strings.Join(elements, ","))
	}
}

// addInput puts the input of the operator into a letter. If a part of it is missing, the letter cannot be redriven, and the source
// record is more useful to people.
func (f *failure) addInput(l *letter, hasSource bool) {
	in := f.encode()
	if part, err := in.missing(); err != nil {
		f.I.Ctx.Warn(f.Operator, fmt.Errorf("a dead letter cannot be redriven, because its %s cannot be stored: "+
			"give the stream before the operator a serde that can, with WithKeySerde or WithValueSerde: %w", part, err))
		if !hasSource {
			l.record = in.record()
		}
		return
	}
	l.record = in.record()
	l.addNumber(plan.HeaderRedrives, int64(f.I.again.count()))
	l.add(plan.HeaderInput, in.entry)
	l.add(plan.HeaderKeyFormat, in.key.format)
	l.add(plan.HeaderValueFormat, in.value.format)
	l.add(plan.HeaderVia, plan.Via(f.I.Ctx.TopicName(f.I.sourceBefore(f.node)), f.I.Ctx.Task().Partition))
}

// sourceBefore returns a source of the task through whose redrive topic a letter can return to a node. Any would do today, but
// one that leads to the node is still in its task after a deploy has split the sub-topology.
func (i *Instance) sourceBefore(node int) int {
	for next := append([]int{node}, i.part.Sources...); ; { // a task reads at least one of its sources
		if source := slices.Index(i.part.Sources, next[0]); source < 0 {
			next = slices.Concat(i.Graph.Nodes[next[0]].Senders(), next[1:])
		} else if next = next[1:]; i.Ctx.Reads(source) {
			return source
		}
	}
}

// encodedInput is a record at the input of an operator.
type encodedInput struct {
	// entry is the name of the input, see Instance.entries.
	entry      string
	key, value encodedField
	timestamp  int64
	headers    []plan.Header
}

// encodedField is a key or a value. bytes is nil for null. If lost is set, they are missing or do not decode to the same value.
type encodedField struct {
	bytes  []byte
	format string
	lost   error
}

func (in *encodedInput) record() plan.Record {
	return plan.Record{Key: in.key.bytes, Value: in.value.bytes, Timestamp: in.timestamp, Headers: in.headers}
}

func (in *encodedInput) missing() (part string, err error) {
	if in.key.lost != nil {
		return "key", in.key.lost
	}
	return "value", in.value.lost
}

// encodeField encodes a key or a value with the serde of its stream. Many streams have none, because nothing else stores their
// records, and sometimes it is the serde that has failed. JSON then takes its place, if the type survives that. final is set if
// the operator only encodes the record with the same serde, so that it does not matter what the serde loses.
func encodeField[T any](s Serde[T], v T, null, final bool) (field encodedField) {
	if null {
		return field
	}
	if s != nil {
		if field = encodeWith(s, v); field.bytes != nil && (final || field.lost == nil) {
			return encodedField{bytes: field.bytes, format: field.format}
		}
	}
	if asJSON := encodeWith(serde.JSON[T](), v); asJSON.lost == nil || field.bytes == nil {
		return asJSON
	}
	return field
}

func encodeWith[T any](s Serde[T], v T) (field encodedField) {
	defer recoverTo(&field.lost)
	encoded, err := s.Append([]byte{}, v)
	if err != nil {
		return encodedField{lost: err}
	}
	return encodedField{NotNil(encoded), s.Name(), serde.Check(s)}
}

// serdeOfField returns the serde that encodeField has used, by its name.
func serdeOfField[T any](s Serde[T], encoded []byte, format string) (Serde[T], error) {
	switch asJSON := serde.JSON[T](); {
	case s != nil && s.Name() == format:
		return s, nil
	case asJSON.Name() == format, encoded == nil:
		return asJSON, nil
	}
	return nil, otherFormat(format)
}

//go:noinline
func otherFormat(format string) error {
	return fmt.Errorf("the dead letter has the format %s, which the input of the operator does not have any more: "+
		"give the stream before it that serde with WithKeySerde or WithValueSerde", format)
}

// Overwrites returns the places in which a record that an operator processes late can replace a newer value of its key, for
// plan.HeaderOverwrites. These are tables of the latest values, compacted topics, and targets that upsert. If the record is an
// update of a table, they are all tables and outputs that follow, because their readers take the last update for the current row.
// The search ends at other tables: they add the record to what they have, and emit an update that is new.
func Overwrites(g *graph.Graph, code []Code, operator int) string {
	isTable := func(n *graph.Node) bool { return n.Store != nil && code[n.Origin].Rows != nil }
	var getsUpdates func(id int) bool
	getsUpdates = func(id int) bool {
		return slices.ContainsFunc(g.Nodes[id].Flows(), func(input int) bool {
			return !g.Nodes[input].Final && (isTable(g.Nodes[input]) || getsUpdates(input))
		})
	}
	var places []string
	update := getsUpdates(operator)
	for next, j := []int{operator}, 0; j < len(next); j++ {
		switch n := g.Nodes[next[j]]; {
		case isTable(n):
			if update || n.Kind == graph.Table {
				places = append(places, "table "+n.Name)
			}
		case n.Kind != graph.Sink:
			for _, reader := range g.Readers(n.ID) {
				if slices.Contains(g.Nodes[reader].Senders(), n.ID) && !slices.Contains(next, reader) {
					next = append(next, reader)
				}
			}
		case n.Durable && (update || n.Upserts):
			places = append(places, "sink "+n.Name)
		case !n.Durable && (update || n.Compacted):
			places = append(places, "topic "+n.Topic)
		}
	}
	slices.Sort(places)
	return strings.Join(slices.Compact(places), ",")
}
