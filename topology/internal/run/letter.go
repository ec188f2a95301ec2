package run

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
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
		if i.Graph.Nodes[from].Kind == graph.Repartition && plan.PartialOf(i.record) == 0 {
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
		f.I.Ctx.Warn(f.Operator, fmt.Errorf("a dead letter cannot be redriven, because neither the serde of its %s nor JSON can store that: %w", part, err))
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

// encodeField encodes a key or a value with the serde of its stream. Sometimes it is that serde which has failed,
// or the operator does not know it. JSON then takes its place, if the type survives that.
//
//go:noinline
func encodeField[T any](at *site, s Serde[T], v *T, null bool) encodedField {
	if null {
		return encodedField{}
	}
	return at.encodeAny(s, func() ([]byte, error) { return s.Append([]byte{}, *v) }, v)
}

// encodeAny is the part of encodeField that is not generic. s can be nil.
func (at *site) encodeAny(s Format, encode func() ([]byte, error), pointer any) (own encodedField) {
	if s != nil {
		own = tryEncoding(s.Name(), encode)
		if own.lost == nil && at.I.Graph.Nodes[at.node].Kind != graph.Sink { // a sink would lose the same with its serde
			own.lost = serde.Check(s)
		}
		if own.lost == nil || migrationsOf(s) != nil { // JSON without a tag would be read as version 1
			return own
		}
	}
	asJSON := tryEncoding(jsonFormat(pointer), func() ([]byte, error) { return json.Marshal(pointer) })
	if asJSON.lost = cmp.Or(serde.CheckJSON(reflect.TypeOf(pointer).Elem()), asJSON.lost); asJSON.lost == nil || own.bytes == nil {
		return asJSON
	}
	return own
}

func tryEncoding(format string, encode func() ([]byte, error)) (field encodedField) {
	defer recoverTo(&field.lost)
	encoded, err := encode()
	if err != nil {
		return encodedField{lost: err}
	}
	return encodedField{bytes: NotNil(encoded), format: format}
}

func jsonFormat(pointer any) string { return "json(" + reflect.TypeOf(pointer).Elem().String() + ")" }

// decodeField is the reverse of encodeField.
//
//go:noinline
func decodeField[T any](s Serde[T], field encodedField, v *T) (err error) {
	switch {
	case field.bytes == nil:
	case s != nil && s.Name() == field.format, migrationsOf(s) != nil: // the tag tells the version
		*v, err = s.Decode(field.bytes)
	default:
		err = field.decodeJSON(v)
	}
	return err
}

func (field encodedField) decodeJSON(pointer any) error {
	if field.format != jsonFormat(pointer) {
		return fmt.Errorf("the dead letter has the format %s, which the input of the operator does not have any more: "+
			"redrive it with the earlier version of the program", field.format)
	}
	return json.Unmarshal(field.bytes, pointer)
}

// Overwrites returns the places in which a record that an operator processes late can replace a newer value of its key, for
// plan.HeaderOverwrites. These are tables of the latest values, compacted topics, and targets that upsert. If the record is an
// update of a table, they are all tables and outputs that follow, because their readers take the last update for the current row.
// The search ends at other tables: they add the record to what they have, and emit an update that is new.
func Overwrites(g *graph.Graph, code []Code, operator int) string {
	isTable := func(n *graph.Node) bool { return n.Store != nil && code[n.Origin].Rows != nil }
	var getsUpdates func(id int) bool
	getsUpdates = func(id int) bool {
		inputs := g.Nodes[id].Flows()
		if g.Nodes[id].Kind == graph.WaitingJoin { // the updates of its table only release records
			inputs = inputs[:1]
		}
		return slices.ContainsFunc(inputs, func(input int) bool {
			return !g.Nodes[input].Final() && (isTable(g.Nodes[input]) || getsUpdates(input))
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
