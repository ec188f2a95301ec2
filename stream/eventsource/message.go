package eventsource

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/leatlog/leat/internal/input"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// kind distinguishes commands from the other messages that an entity handles.
type kind string

const (
	kindCommand kind = ""
	kindRead    kind = "read"
	kindEvent   kind = "event"
	kindOutcome kind = "outcome"
	kindResult  kind = "result"  // a call's result
	kindTick    kind = "tick"    // records the task's clock, or confirms a step; see [agent]
	kindDiscard kind = "discard" // discards the parked message or call with the same ID
	// These kinds appear only in the agent's store, never in the commands topic.
	kindTimeout kind = "timeout"
	kindCall    kind = "call"
)

// message is a record value in the commands topic. Clients in other languages depend on this format, which is
// documented in docs/reference/event-sourcing.md.
type message struct {
	Kind  kind   `json:"kind,omitempty"`
	ID    string `json:"id,omitempty"`
	Cause string `json:"cause,omitempty"`
	// Metadata is shared between messages, and never changed in place.
	Metadata Metadata `json:"metadata,omitempty"`
	// Type and Data describe the command, event, timeout or call. Outcome and result messages repeat the original command
	// or call here.
	Type   string          `json:"type,omitempty"`
	Data   json.RawMessage `json:"data,omitempty"`
	Expect *int64          `json:"expect,omitempty"`
	// Entity and Key name the sender if it is an entity.
	Entity string `json:"entity,omitempty"`
	Key    string `json:"key,omitempty"`
	// Origin holds the event's version, time and cause. It is set only in event messages.
	Origin *origin `json:"origin,omitempty"`
	// Name is the timeout's name.
	Name string `json:"name,omitempty"`
	// Outcome is set only in outcome and result messages.
	Outcome *reply `json:"outcome,omitempty"`
	// In a read message, State requests the key's state, and From requests a page of events starting at that version.
	State bool  `json:"state,omitempty"`
	From  int64 `json:"from,omitempty"`
	// Unknown collects the JSON fields that this program doesn't know, so that they aren't silently ignored.
	Unknown map[string]json.RawMessage `json:",embed"`
	// Malformed is set if the record could not be decoded, see [messageSerde].
	Malformed error `json:"-"`
	// Digest is the hash of the record value that the message was decoded from. See seal.go.
	Digest [sha256.Size]byte `json:"-"`
}

// messageSerde never fails to decode. It sets message.Malformed instead, so that the sender of a bad record, such as
// one with "expect":"3", receives an error reply.
type messageSerde struct{ topology.Serde[message] }

func (s messageSerde) Decode(src []byte) (message, error) {
	m, err := s.Serde.Decode(src)
	if err == nil {
		m.Digest = sha256.Sum256(src)
		return m, nil
	}
	err = cmp.Or(input.CheckDepth(src, "it", maxStoredDepth), err)
	var legible struct {
		ID, Type string
		Data     json.RawMessage
	}
	_ = json.Unmarshal(src, &legible) // salvage whichever fields are readable
	return message{
		ID: legible.ID, Type: legible.Type, Data: legible.Data, Digest: sha256.Sum256(src),
		Malformed: fmt.Errorf("the record is not a command: %w", err),
	}, nil
}

// reply is a record value in the replies topic.
type reply struct {
	ID string `json:"id,omitempty"`
	// Partition is the key's partition in the commands and events topics.
	Partition int32             `json:"partition"`
	Version   int64             `json:"version"`
	Events    []json.RawMessage `json:"events,omitempty"`
	State     json.RawMessage   `json:"state,omitempty"`
	Error     *refusal          `json:"error,omitempty"`
	// EventsError is set instead of Events if a successful command is retried and its events can't be read back.
	EventsError string `json:"eventsError,omitempty"`
	// Withheld is set if the ID already has an outcome, but the owner can't tell whether this is the same command. See
	// [handling.withholdOutcome].
	Withheld bool `json:"withheld,omitempty"`
	// Value is the result of a call.
	Value json.RawMessage `json:"value,omitempty"`
	// Shape is a checksum of the state type's fields. See shapeOf. It is omitted if the state doesn't survive JSON,
	// which makes the client fold the events instead.
	Shape uint32 `json:"shape,omitempty"`
}

func (d *definition) messagesTopic() topology.Topic[string, message] {
	return topology.NewTopic(entityinfo.Commands.Of(d.name), serde.String, topology.Serde[message](messageSerde{serde.WithName(commandFormat, serde.JSON[message]())}),
		d.commandsOptions()...)
}

func (d *definition) commandsOptions() []topology.TopicOption {
	return []topology.TopicOption{topology.Partitions(d.partitions), topology.AppendTime(), topology.WithoutTimeHeader()}
}

var replySerde = serde.WithName("json(reply)", serde.JSON[reply]())

func (d *definition) repliesTopic() topology.Topic[string, reply] {
	return topology.NewTopic(entityinfo.Replies.Of(d.name), serde.String, replySerde,
		topology.Partitions(d.partitions), topology.Retention(entityinfo.ReplyRetention), topology.WithoutTimeHeader())
}

const commandFormat = "json(command)"

// check returns an error if a message from the topic is not valid.
func (m *message) check(key string) error {
	carriesOutcome := (m.Kind == kindOutcome || m.Kind == kindResult) && m.Outcome != nil
	fromEntity := m.Entity != "" && (m.Kind == kindEvent || carriesOutcome)
	switch {
	case m.Malformed != nil:
		return m.Malformed
	case m.Kind == kindRead:
		return checkName("key", key)
	case m.Kind == kindDiscard:
		return cmp.Or(checkName("key", key), checkName("id", m.ID), m.checkEnvelope())
	case m.Kind != kindCommand && !fromEntity:
		return fmt.Errorf("a caller cannot send a message of the kind %.100q", m.Kind)
	case len(m.Data) > maxCommandBytes && m.Kind == kindCommand:
		return fmt.Errorf("the command has %d bytes: use at most %d", m.dataSize(), maxCommandBytes)
	case len(m.Type) > maxNameBytes:
		return checkName("type", m.Type)
	case m.Entity == "" && strings.HasPrefix(m.ID, entityinfo.OwnIDPrefix):
		return fmt.Errorf("the id begins with %q, which is reserved for sagas: use another one", entityinfo.OwnIDPrefix)
	case m.Key != "" && m.Kind != kindOutcome: // outcomes are exempt, because they may be reporting an invalid key
		if err := checkName("sender", m.Key); err != nil {
			return err
		}
	}
	return cmp.Or(checkName("key", key), checkName("id", m.ID), checkName("cause", cmp.Or(m.Cause, "none")), m.Metadata.check())
}

// route returns the lookup key for m's handler.
func (m *message) route() route {
	r := route{kind: m.Kind, name: m.Type}
	if m.Kind == kindEvent || m.Kind == kindOutcome {
		r.other = m.Entity
	}
	return r
}

func ownID(parts ...string) string { return entityinfo.OwnIDPrefix + entityinfo.Digest(parts...) }

// fingerprint hashes the message's kind, type and expected version, together with one spelling of its data.
func (m *message) fingerprint(data []byte) string {
	expect := "any"
	if m.Expect != nil {
		expect = fmt.Sprint(*m.Expect)
	}
	return entityinfo.Digest(string(m.Kind), m.Type, expect, string(data))
}

// Command is a record value in the [Entity.Commands] topic.
type Command struct {
	// ID, Cause and IfVersion work like the [SendOption] functions with the same names. ID is required.
	ID, Cause string
	IfVersion *int64 `json:"Expect"` // stored commands have this name
	// Metadata is optional. To correlate the command with an event, pass the event's Metadata.
	Metadata Metadata
	// Data is a value of one of the types that were added with [Entity.Command].
	Data any
}

// Commands returns the entity's commands topic. Write to it to send commands without waiting for replies, either from
// a stream or in a test with package streamtest. The cluster overwrites the record timestamps, so old records are
// fine.
//
// The commands that an app's streams send to one key reach the entity in time order, also after downtime.
//
// No caller sees these commands' errors. If the entity refuses a command, for example because the handler returns an
// error, the command appears in [Client.Refused]. If the entity can't process it, for example because the handler
// panics, the key is parked; see [ErrParked]. When you read the topic, Data is nil for records that aren't commands,
// and for a stream's commands that were too large.
func (e *Entity[S]) Commands() topology.Topic[string, Command] {
	return topology.NewTopic[string, Command](entityinfo.Commands.Of(e.def.name), serde.String, commandSerde{e.def}, e.def.commandsOptions()...)
}

type commandSerde struct{ def *definition }

func (commandSerde) Name() string { return commandFormat }

// Append doesn't limit the data's size or nesting. A stream derives its commands from stored records, so an error here would fail
// its task at every restart. The entity refuses a command that is too large or too deep for it, and continues.
func (s commandSerde) Append(dst []byte, c Command) ([]byte, error) {
	if encoded, ok := c.Data.(encodedCommand); ok {
		return append(dst, encoded...), nil
	}
	m, err := s.def.commandMessage(c)
	if err != nil {
		return dst, err
	}
	withoutData := m
	withoutData.Data = nil
	if err := withoutData.check("key"); err != nil {
		return dst, err
	}
	if len(m.Data) > maxCommandBytes {
		m.Data = placeholderFor(m.Data)
	}
	return appendJSON(dst, &m)
}

// CheckNew implements [input.Limited]. Unlike a stream, a Writer has a caller who can act on the error.
func (commandSerde) CheckNew(encoded []byte) error {
	if len(encoded) <= maxCommandBytes {
		return nil
	}
	var m message
	if err := json.Unmarshal(encoded, &m); err != nil {
		return err
	}
	return m.check("key")
}

func (s commandSerde) Decode(src []byte) (c Command, err error) {
	var m message
	err = json.Unmarshal(src, &m)
	c = Command{ID: m.ID, Cause: m.Cause, IfVersion: m.Expect, Metadata: m.Metadata}
	_, isLeftOut := sizeLeftOut(m.Data)
	if h := s.def.handlers[route{name: m.Type}]; err == nil && h != nil && m.Kind == kindCommand && !isLeftOut {
		c.Data, err = h.decode(m.Data)
	}
	return c, err
}

// Relayed returns the serde for the internal topics in which package topology puts the commands of streams in order.
func (s commandSerde) Relayed() topology.Serde[Command] { return relaySerde{s} }

// relaySerde leaves a command encoded. Decoding would fail or lose data for a command that the entity must refuse, or that
// another version of the program has sent.
type relaySerde struct{ commands commandSerde }

// encodedCommand is the Data of a [Command] from a relaySerde. It holds the whole message.
type encodedCommand string

func (relaySerde) Name() string { return "encoded(command)" }

func (s relaySerde) Append(dst []byte, c Command) ([]byte, error) { return s.commands.Append(dst, c) }

func (relaySerde) Decode(src []byte) (Command, error) { return Command{Data: encodedCommand(src)}, nil }

// encodeCommand converts a client's command to a message, and validates it.
func (d *definition) encodeCommand(key string, c Command) (message, error) {
	m, err := d.commandMessage(c)
	if err != nil {
		return m, err
	}
	return m, m.checkNew(key)
}

func (d *definition) commandMessage(c Command) (message, error) {
	name, data, err := d.encodeValue(kindCommand, "Command", c.Data)
	return message{ID: c.ID, Cause: c.Cause, Expect: c.IfVersion, Metadata: c.Metadata, Type: name, Data: data}, err
}

// encodeValue returns the type name and the JSON of a command, a timeout or a call. method is the [Entity] method that
// registers such types.
func (d *definition) encodeValue(k kind, method string, value any) (name string, data []byte, err error) {
	h := d.handler(k, reflect.TypeOf(value))
	if h == nil {
		return "", nil, fmt.Errorf("%T is not a %s of %s: add it with %s", value, strings.ToLower(method), d.name, method)
	}
	data, err = marshal(value)
	return h.name, data, err
}
