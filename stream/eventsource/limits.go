package eventsource

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"

	"github.com/leatlog/leat/internal/input"
)

// There are two kinds of limits.
//
// A new command must pass [message.checkNew] before Leat writes it to the commands topic. That limit is low, so that callers
// learn of absurd input at once.
//
// A record in the topic may come from an earlier release that had no such limit, and may already have been decided. The entity
// therefore refuses only what it couldn't store or answer. It must notice that before its first write, because a failed write
// stops the task, which would then fail on the same record for ever.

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

// checkCarriable returns an error if a command from the topic couldn't be parked, kept as refused, or repeated in an outcome.
func (m *message) checkCarriable() error {
	if err := input.CheckDepth(m.Data, "the command", maxStoredDepth); err != nil {
		return err
	}
	for _, value := range m.Unknown {
		if err := input.CheckDepth(value, "an unknown field of the command", maxStoredDepth); err != nil {
			return err
		}
	}
	const longestEscape = len(`\u003c`) // encoding the data again escapes characters such as <
	if m.Entity == "" || len(m.Data) <= maxCommandBytes/longestEscape {
		return nil
	}
	escaped, err := json.Marshal(m.Data)
	if len(escaped) > maxCommandBytes {
		return fmt.Errorf("the command has %d bytes with its escapes: use at most %d", len(escaped), maxCommandBytes)
	}
	return err
}

// carriable returns the message, without its content if that can't be kept.
func (m message) carriable() message {
	if len(m.Data) > maxCommandBytes || m.checkCarriable() != nil {
		m.Data = nil
		m.Unknown = nil
	}
	return m
}

// checkPage returns an error if stored events don't fit into a reply. Imported events can have any size, and grow when they
// are encoded again.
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
