package eventsource

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"

	"github.com/leatlog/leat/internal/input"
)

// There are two kinds of limits.
//
// A new command from a client or a saga must pass [message.checkNew] before Leat writes it to the commands topic. That limit
// is low, so that the sender learns of absurd input at once.
//
// A record in the topic may come from a stream, which derives it from stored data, or from an earlier release that had no such
// limit. The entity therefore refuses only what it couldn't store or answer. It must notice that before its first write, because
// a failed write stops the task, which would then fail on the same record for ever. [message.checkCarriable] decides that for a
// message that arrives, and [checkStorable] for the JSON that the user's functions produce.

// Size limits in bytes. The outcome message sent to a saga contains both the command and its events, so together they
// must fit within Kafka's default 1 MiB record limit.
const (
	maxCommandBytes  = 256 << 10
	maxDecisionBytes = 512 << 10
	maxReplyBytes    = 900 << 10
)

// maxStoredDepth limits the nesting of all JSON that an entity stores or sends. Go encodes and decodes 10,000 levels, and the
// records that carry such JSON add a few of their own. For example, a parked message holds an outcome with a list of events.
const maxStoredDepth = 9_990

// checkNew returns an error if a command must not be sent.
func (m *message) checkNew(key string) error {
	if err := m.check(key); err != nil {
		return err
	}
	return input.CheckDepth(m.Data, "the command", input.MaxDepth)
}

// A stream's command may be too large even for the commands topic. So if its data exceeds the limit, the stream sends a
// placeholder instead: a JSON string that states the original size, and is padded until it exceeds the limit too. That makes
// every release refuse it like the original, whose data [Client.Refused] wouldn't have kept either.
const (
	placeholderText  = "leat: left out %d bytes"
	placeholderBytes = maxCommandBytes + len(`""`)
)

func placeholderFor(data json.RawMessage) json.RawMessage {
	return fmt.Appendf(nil, `"%-*s"`, maxCommandBytes, fmt.Sprintf(placeholderText, len(data)))
}

// sizeLeftOut returns the size of the original data, if data is a placeholder.
func sizeLeftOut(data json.RawMessage) (size int, ok bool) {
	if len(data) != placeholderBytes {
		return 0, false
	}
	_, err := fmt.Sscanf(string(data), `"`+placeholderText, &size)
	return size, err == nil
}

// dataSize returns the size of the data that the sender meant to send.
func (m *message) dataSize() int {
	if size, ok := sizeLeftOut(m.Data); ok {
		return size
	}
	return len(m.Data)
}

// checkStorable returns an error if the entity's records can't carry some JSON. what names the JSON in the error.
func checkStorable(what string, data []byte) error {
	if err := input.CheckDepth(data, what, maxStoredDepth); err != nil {
		return err
	}
	if len(data) > 0 && !jsontext.Value(data).IsValid(jsontext.AllowDuplicateNames(true)) {
		return fmt.Errorf("%s is not valid UTF-8: check its marshal methods, and its fields of the type json.RawMessage", what)
	}
	return nil
}

// checkCarriable returns an error if a message couldn't be parked, kept as refused, or repeated in an outcome. A command's data
// may have up to maxBytes.
func (m *message) checkCarriable(maxBytes int) error {
	if m.Kind != kindCommand {
		// Such a message reports what has already happened, and nobody can send it again, so it gets every level that Go can
		// encode. Only an earlier release can have sent one with more than maxStoredDepth levels of data.
		if _, err := json.Marshal(&pendingRow{Message: *m}); err != nil {
			return input.TooDeep("the message, which would have to be parked,", maxStoredDepth)
		}
		return nil
	}
	if err := input.CheckDepth(m.Data, "the command", maxStoredDepth); err != nil {
		return err
	}
	for _, value := range m.Unknown {
		if err := input.CheckDepth(value, "an unknown field of the command", maxStoredDepth); err != nil {
			return err
		}
	}
	if len(m.Data) > maxBytes {
		return fmt.Errorf("the command has %d bytes: use at most %d", len(m.Data), maxBytes)
	}
	// Encoding the data again escapes characters such as <. That matters only for a saga's command, whose outcome repeats it in
	// a commands topic. Any other command goes only to changelogs, which accept records of 8 MiB.
	const longestEscape = len(`\u003c`)
	if m.Entity == "" || len(m.Data) <= maxBytes/longestEscape {
		return nil
	}
	escaped, err := json.Marshal(m.Data)
	if len(escaped) > maxBytes {
		return fmt.Errorf("the command has %d bytes with its escapes: use at most %d", len(escaped), maxBytes)
	}
	return err
}

// carriable returns the part of a message that the entity keeps or repeats. A command loses the fields that belong to other kinds,
// which no check has seen. If it fails [message.checkCarriable], it also loses its content. Other messages stay whole.
func (m *message) carriable(maxBytes int) message {
	if m.Kind != kindCommand {
		return *m
	}
	own := message{ID: m.ID, Cause: m.Cause, Metadata: m.Metadata, Type: m.Type, Expect: m.Expect, Entity: m.Entity, Key: m.Key}
	if m.checkCarriable(maxBytes) == nil {
		own.Data = m.Data
		own.Unknown = m.Unknown
	}
	return own
}

// checkPage returns an error if stored events don't fit into a reply. An import limits each event, but gives any number of them
// the same command ID. Events that another program has written to the topic can have any size, and grow when they are encoded again.
func checkPage(events []json.RawMessage) error {
	encoded, err := replySerde.Append(nil, reply{Events: events})
	if err != nil {
		return fmt.Errorf("the next events can't be encoded as a reply: pass the app to Entity.Client to read them: %w", err)
	}
	if len(encoded) > maxReplyBytes {
		return fmt.Errorf("the next events have %d bytes, but replies are limited to %d: pass the app to Entity.Client to read them", len(encoded), maxReplyBytes)
	}
	return nil
}
