package eventsource

import (
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
)

// During a rolling deploy, a new process can send a command to a key that an old process still owns. If the owner
// doesn't know the command's type or one of its fields, or can't read the key's events, it refuses the command
// temporarily. The caller retries with the same ID until a newer owner handles the command.
//
// The caller has been told that the refused record had no effect. That must remain true even if a newer owner rereads
// the topic. So the owner stores a row in the outcomes store that refuses all records with this ID up to the refused
// record's append time.

// ErrNotUnderstood means that a program encountered an unknown type or field in a command, event or state, typically
// during a deploy. Nothing has changed, and the command can be resent with the same [ID]. This error also matches
// [ErrFailed].
//
// If the key's owner is the outdated program, a [Client] keeps retrying, and returns this error only when its context
// is done. If the client itself can't decode an event, it returns the error immediately.
var ErrNotUnderstood error = notUnderstoodError{}

type notUnderstoodError struct{}

func (notUnderstoodError) Error() string        { return "not understood" }
func (notUnderstoodError) Is(target error) bool { return target == ErrFailed }

const codeNotUnderstood = "not-understood"

// unclearError makes an error match [ErrNotUnderstood] without changing its message.
type unclearError struct{ error }

func (e unclearError) Unwrap() []error { return []error{ErrNotUnderstood, e.error} }

func unclear(format string, arguments ...any) error {
	return unclearError{fmt.Errorf(format, arguments...)}
}

// resendBackoff gives the pauses before a client repeats a message.
var resendBackoff = pause.Backoff{First: 10 * time.Millisecond, Longest: time.Second}

// callUntilUnderstood sends a message until the key's owner understands it, or until ctx ends.
func (c *connection) callUntilUnderstood(ctx context.Context, key string, m message) (answer, error) {
	var refused error
	decided := false
	for wait := resendBackoff.First; ; wait = resendBackoff.Next(wait) {
		began := time.Now()
		a, err := c.call(ctx, key, m, decided)
		switch {
		case err != nil && refused != nil: // don't wrap refused, because the latest attempt may still take effect
			return a, fmt.Errorf("%w (the previous attempt was %s)", err, refused.Error())
		case err != nil, !a.needsNewerOwner():
			return a, err
		case a.Withheld:
			m.Data = c.def.withoutZeroFields(m)
		case a.Error.Field != "":
			if data, omitted := c.def.withoutZeroField(m, a.Error.Field); omitted {
				m.Data = data
				wait = resendBackoff.First
			}
		}
		refused = a.Error.err()
		decided = decided || a.Withheld
		// Don't start an attempt that the deadline would probably interrupt. Its outcome would be unknown, whereas now we can
		// still tell the caller that nothing has changed.
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < 2*(wait+time.Since(began)) {
			<-ctx.Done() // makes the pause below fail
		}
		if !pause.For(ctx, wait) {
			return a, fmt.Errorf("eventsource: %s, key %q: %w: %w: deploy a version that understands it", c.def.name, key, refused, ctx.Err())
		}
	}
}

// needsNewerOwner reports whether the key's owner didn't understand the message.
func (r *reply) needsNewerOwner() bool {
	return r.Error != nil && (r.Error.Code == codeNotUnderstood || r.Withheld)
}

// withoutZeroField omits a field from a command's data wherever it is zero. An old owner can then decide the commands that
// don't use a new field yet. All other zeros stay, because the owner's type may have defaults for them.
func (d *definition) withoutZeroField(m message, name string) (data json.RawMessage, omitted bool) {
	tree := parse(m.Data)
	if !omitUnlessIn(tree, parse(d.withoutZeroFields(m)), name) {
		return nil, false
	}
	data, err := json.Marshal(tree)
	return data, err == nil
}

// omitUnlessIn deletes the named field from every object in tree, except where the corresponding object in needed
// also has the field.
func omitUnlessIn(tree, needed any, name string) (omitted bool) {
	switch tree := tree.(type) {
	case []any:
		neededItems, _ := needed.([]any)
		for i, item := range tree {
			var neededItem any
			if i < len(neededItems) {
				neededItem = neededItems[i]
			}
			omitted = omitUnlessIn(item, neededItem, name) || omitted
		}
	case map[string]any:
		neededFields, _ := needed.(map[string]any)
		for field, value := range tree {
			neededValue, isNeeded := neededFields[field]
			if field == name && !isNeeded {
				delete(tree, field)
				omitted = true
			} else {
				omitted = omitUnlessIn(value, neededValue, name) || omitted
			}
		}
	}
	return omitted
}

// withoutZeroFields returns a command's data without its zero fields, unless omitting them would change the decoded
// command. Fingerprints are computed from the same form. An owner that can't decode the command can therefore still
// recognize a retry by hashing the raw JSON.
func (d *definition) withoutZeroFields(m message) json.RawMessage {
	full := m.Data
	_, command, err := d.input(&m)
	if err != nil {
		return full
	}
	short, err := canonical(command)
	if err != nil {
		return full
	}
	m.Data = short
	if _, same, err := d.input(&m); err != nil || !reflect.DeepEqual(same, command) { // decoding may fill an omitted field with a nonzero default
		return full
	}
	return short
}

// unclearRecord identifies a command's latest attempt that was temporarily refused, because it wasn't understood or
// the key was parked.
type unclearRecord struct {
	// Sent is the record's append time in Unix milliseconds.
	Sent int64 `json:"sent"`
}

// checkEnvelope returns an error if a message has fields that this program does not know, such as a misspelled "expect".
func (m *message) checkEnvelope() error {
	if len(m.Unknown) == 0 {
		return nil
	}
	return unclear("the message has the unknown field %.100q", slices.Min(slices.Collect(maps.Keys(m.Unknown))))
}

// withoutZeros are the options with which a command is encoded for its fingerprint.
var withoutZeros = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.OmitZeroStructFields(true))

// fingerprint returns a hash that is the same for a message and its retries. A command's hash ignores field order and
// zero fields, so a retry still matches after a deploy adds a field. If the command isn't understood, fingerprint
// returns a hash of the raw message along with the error.
func (d *definition) fingerprint(m *message) (string, error) {
	if m.Kind != kindCommand {
		return m.fingerprint(m.Data), nil
	}
	_, command, err := d.input(m)
	if errors.Is(err, ErrNotUnderstood) {
		return m.fingerprint(m.Data), err
	}
	if data, failure := canonical(command); err == nil && failure == nil {
		return m.fingerprint(data), nil
	}
	return m.fingerprint(m.Data), nil
}

// spellsOut reports whether the message's raw JSON, with its fields sorted, hashes to fingerprint. This recognizes a
// retry even if the program can't decode the command.
func (m *message) spellsOut(fingerprint string) bool {
	data := jsontext.Value(m.Data).Clone()
	err := data.Format(jsontext.ReorderRawObjects(true))
	return err == nil && m.fingerprint(data) == fingerprint
}

func canonical(value any) (data jsontext.Value, err error) {
	defer plan.Catch(&err)
	if value == nil {
		return nil, nil
	}
	if data, err = jsonv2.Marshal(pointerTo(value), withoutZeros); err == nil { // a pointer, so that all JSON methods are used
		err = data.Format(jsontext.ReorderRawObjects(true))
	}
	return data, err
}

// retriedByCaller reports whether the sender of the message waits for the reply, and can send the message again.
func (h *handling) retriedByCaller() bool {
	return h.message.Kind == kindCommand && h.message.Entity == "" && h.call != nil
}

// wasRefused returns an error if refuseForNow may already have refused this attempt at a command. Attempts are
// identified only by their append time. So a new attempt from the same millisecond is refused too, and its caller tries
// again.
func (h *handling) wasRefused() error {
	row := h.first
	if row == nil || row.Unclear == nil || h.now.UnixMilli() > row.Unclear.Sent {
		return nil
	}
	return unclear("it is not later than an attempt that was refused: send it again")
}

// refuseForNow replies with a temporary error. The caller may retry the command with the same ID.
func (h *handling) refuseForNow(why *refusal) error {
	if row := h.first; row == nil || (row.Unclear != nil && row.Unclear.Sent < h.now.UnixMilli()) {
		if err := h.remember.add(h.key, h.message.ID, outcome{Unclear: &unclearRecord{Sent: h.now.UnixMilli()}}); err != nil {
			return err
		}
	}
	h.count(why)
	return h.answerCaller(reply{Error: why})
}

// withholdOutcome replies "unknown outcome" to a command that this program doesn't understand, but whose ID already
// has an outcome. A newer version may have accepted the command before being rolled back. If we replied that nothing
// had changed, the caller might submit the same payment again under a new ID.
func (h *handling) withholdOutcome(notUnderstood error) error {
	h.report(notUnderstood)
	h.count(&refusal{Code: codeNotUnderstood})
	why := refuse(codeUnknown, "the id %q has an outcome, but the key's owner can't tell whether this is the same command: %s",
		h.message.ID, notUnderstood)
	return h.answerCaller(reply{Error: why, Withheld: true})
}

// codeOf returns the refusal code for err.
func codeOf(err error) string {
	if errors.Is(err, ErrNotUnderstood) {
		return codeNotUnderstood
	}
	return codeFailed
}

// stateOf fetches a key's state from its owner. If the owner's state type has different fields, stateOf computes the
// state from the events instead.
func (c *connection) stateOf(ctx context.Context, key string) (state any, version int64, err error) {
	r, err := c.read(ctx, key, message{State: true})
	switch {
	case err != nil || r.State == nil:
	case r.Shape == c.def.stateShape:
		state, err = c.def.decodeState(r.State)
	default:
		s, err := c.fold(ctx, key, func(Event) bool { return true })
		return s.State, s.Version, err
	}
	return state, r.Version, err
}
