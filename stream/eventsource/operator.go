package eventsource

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
)

// turn is the work on one message.
//
// An error policy may skip a message after its function has returned an error, and keeps what was written before. So a turn first does
// everything that can fail because of the message, and only then writes. Errors of the writes stop the task.
type turn struct {
	*operator
	c       *topology.ProcessorContext
	key     string
	message *message
	// call is the value of callHeader, or nil.
	call     []byte
	now      time.Time
	history  state.Store
	remember outcomes
	// tooEarly is set if the command fails because of its timestamp, unless it already has an outcome.
	tooEarly error
}

func (op *operator) begin(c *topology.ProcessorContext, key string, m *message) (t *turn, err error) {
	m.correlate(op.def.name, key)
	t = &turn{operator: op, c: c, key: key, message: m, now: c.WallTime()}
	if t.history, err = op.def.history.In(c); err != nil {
		return nil, err
	}
	store, err := op.outcomes.In(c)
	if err == nil {
		t.remember, err = openOutcomes(op.def, c, store, t.history)
	}
	return t, c.Fail(err) // it is not the fault of the message, so no policy may skip it
}

// process handles a record of the topic of commands.
func (op *operator) process(c *topology.ProcessorContext, r *topology.Record[string, message]) error {
	t, err := op.begin(c, r.Key, &r.Value)
	if err != nil {
		return err
	}
	if call := r.Header(callHeader); len(call) <= maxNameBytes {
		t.call = call
	}
	if err := t.message.check(t.key); err != nil {
		return t.turnAway(codeFailed, err)
	}
	if p := client.PartitionOf([]byte(t.key), c.Tasks()); p != c.Task().Partition { // two tasks must never decide for the same key
		return t.turnAway(codeFailed, fmt.Errorf("it is in partition %d, but its key belongs in %d: use the partitioner murmur2", c.Task().Partition, p))
	}
	switch ahead := r.Time.Sub(t.now); {
	case t.message.Kind == kindRead:
		return t.read()
	case ahead > maxSkew && t.message.Entity != "": // a saga cannot send it again
		return fmt.Errorf("%w: a message of %s is %v ahead of the clock: check the clocks of the app", topology.ErrTemporary, t.message.Entity, ahead)
	case ahead > maxSkew:
		t.tooEarly = fmt.Errorf("its timestamp is %v ahead of the clock of the app: check both clocks, and send it with a new id", ahead.Round(time.Second))
		if err := t.decideOnce(r.Time); err != nil {
			return err
		}
		return t.remember.keepUntil(r.Time, t.key, t.message.ID, t.now)
	case t.remember.expired(r.Time) && !mutant.Is(mutant.ExpiredCommandDecided):
		return t.turnAway(codeExpired, fmt.Errorf("it was sent at %s, and the outcomes of that time are forgotten: unless old commands are being read again, "+
			"check the clock of its sender", r.Time.Format(time.RFC3339)))
	}
	if err := t.remember.advance(r.Time, op.def.remember); err != nil {
		return err
	}
	return t.decideOnce(r.Time)
}

// timerKey returns the key of the timer for a type of timeouts.
func timerKey(key, timeout string) string { return key + "\t" + timeout }

// fire handles a timeout.
func (op *operator) fire(c *topology.ProcessorContext, r *topology.Record[string, message]) error {
	key, _, _ := strings.Cut(r.Key, "\t")
	t, err := op.begin(c, key, &r.Value)
	if err != nil {
		return err
	}
	return t.decideOnce(t.now)
}

// report shows that the message could not be handled, in the log, a metric and the console.
func (t *turn) report(err error) {
	t.c.Drop(fmt.Errorf("%s %q for key %.100q: %w", cmp.Or(t.message.Kind, "command"), shorten(t.message.ID), t.key, err))
}

// turnAway answers a message without looking at it any further.
func (t *turn) turnAway(code string, err error) error {
	t.report(err)
	return t.answerCaller(reply{Error: refuse(code, "%s", err)})
}

// answerCaller writes a reply, unless the message comes from an entity.
func (t *turn) answerCaller(r reply) error {
	if t.message.Entity != "" || t.message.Kind == kindTimeout {
		return nil
	}
	r.ID, r.Partition = shorten(t.message.ID), t.c.Task().Partition
	record := &topology.Record[string, reply]{Key: shorten(t.key), Value: r, Time: t.now}
	if t.call != nil {
		record.Headers = []topology.Header{{Key: callHeader, Value: t.call}}
	}
	return t.replies.ForwardRecord(t.c, record)
}

// send sends a message to an entity.
func (t *turn) send(entity, key string, m message) error {
	return t.peer(entity).ForwardRecord(t.c, &topology.Record[string, message]{Key: key, Value: m, Time: t.now})
}

// decideOnce decides about the message, or repeats its first outcome. sent is the timestamp of its record.
func (t *turn) decideOnce(sent time.Time) error {
	m := t.message
	fingerprint, notUnderstood := t.def.fingerprint(m)
	first, err := t.remember.find(t.key, m.ID, sent, t.now)
	notUnderstood = cmp.Or(notUnderstood, t.wasUnclear(first, sent))
	switch {
	case err != nil:
		return err
	case notUnderstood != nil && t.retriedByCaller() && t.tooEarly == nil:
		return t.answerUnclear(notUnderstood, first, sent)
	case first != nil && first.Unclear != nil: // it has no outcome yet
	case first != nil && first.Fingerprint != fingerprint:
		return t.answerCaller(reply{Error: refuse(codeReused, "key %q has had another command with the id %q: give each command its own id", t.key, m.ID)})
	case first != nil:
		r := reply{Version: first.Version, Error: first.Error}
		if r.Events, err = t.events(first.Version-first.Events+1, first.Version, 2*maxDecisionBytes); err != nil {
			return t.turnAway(codeFailed, err)
		}
		return t.answerCaller(r)
	case m.Kind == kindCommand && m.Entity != "" && (t.peer(m.Entity) == nil || t.def.handlers[route{name: m.Type}] == nil):
		return fmt.Errorf("the command %.100q for key %q comes from %.100q, and this program lacks one of them: deploy one that has both", m.Type, t.key, m.Entity)
	}

	r, effects, err := t.decide()
	if errors.Is(err, ErrNotUnderstood) && t.retriedByCaller() && t.tooEarly == nil {
		return t.answerUnclear(err, first, sent)
	} else if err != nil && (m.Kind != kindCommand || errors.Is(err, ErrNotUnderstood) && !t.retriedByCaller() || errors.Is(err, topology.ErrTemporary)) {
		return fmt.Errorf("%s %s for key %q: %w", cmp.Or(m.Kind, "command"), m.Type, t.key, err)
	} else if err != nil {
		t.report(err)
		r.Error = refuse(codeFailed, "%s", err)
	}
	for _, e := range effects {
		if err := t.write(e, &r); err != nil {
			return err
		}
	}
	if err := t.remember.add(t.key, m.ID, outcome{fingerprint, r.Version, int64(len(r.Events)), r.Error, nil}, t.now); err != nil {
		return err
	}
	if m.Kind != kindCommand || m.Entity == "" {
		return t.answerCaller(r)
	}
	return t.send(m.Entity, m.Key, message{
		Kind: kindOutcome, ID: ownID(m.ID), Cause: m.ID, Type: m.Type, Data: m.Data, Entity: t.def.name, Key: t.key, Outcome: &r, Metadata: m.Metadata,
	})
}

// decide runs the user's functions and updates the snapshot. The reply lacks its events.
func (t *turn) decide() (r reply, effects []effect, err error) {
	m := t.message
	s, err := t.load()
	if err != nil {
		return r, nil, err
	}
	r.Version = s.Version
	h, input, err := t.def.input(m)
	if err = cmp.Or(t.tooEarly, err); err != nil {
		return r, nil, err
	}
	if m.Expect != nil && *m.Expect != s.Version {
		r.Error = refuse(codeConflict, "the command expects version %d, but key %q has version %d", *m.Expect, t.key, s.Version)
		return r, nil, nil
	}
	d := &Decision{Key: t.key, Time: t.now, CommandID: m.ID, Sender: m.Key, def: t.def, cause: m.Cause, metadata: m.Metadata}
	rejection, err := d.decide(h, input, s)
	if err == nil && rejection != nil && m.Kind == kindCommand {
		r.Error = d.refusal
		return r, nil, nil
	}
	if err = cmp.Or(err, rejection); err == nil {
		err = t.addReactions(d)
	}
	if err == nil && s.Version > r.Version {
		err = t.snapshots.Put(t.c, t.key, s)
	}
	if err != nil { // a function may have changed the state in place
		return r, nil, errors.Join(err, t.snapshots.Delete(t.c, t.key))
	}
	if d.refused != nil {
		t.report(d.refused)
	}
	r.Version = s.Version
	return r, d.effects, nil
}

// delivery is the value of an effect that passes an event to a saga.
type delivery struct{ entity, key string }

// addReactions adds the messages for the sagas that react to the events of a decision.
func (t *turn) addReactions(d *Decision) (err error) {
	defer recoverTo(&err)
	for _, saga := range t.peers {
		for _, reaction := range saga.def.reactions {
			for _, recorded := range d.effects {
				e, ok := recorded.value.(Event)
				if !ok || reaction.source != t.def || reaction.name != e.Type {
					continue
				}
				if e, err = t.def.decodeEvent(recorded.encoded); err != nil { // the state may share memory with the first copy, and have changed it
					return err
				}
				key := reaction.key(e.Key, e.Data)
				if key == "" {
					continue
				}
				m := message{Kind: kindEvent, ID: ownID(t.def.name, e.Key, strconv.FormatInt(e.Version, 10)), Cause: e.Command, Type: e.Type, Entity: t.def.name, Key: e.Key}
				m.Metadata = d.metadata
				m.Data, err = marshal(e.Data)
				if err = cmp.Or(err, m.check(key)); err != nil {
					return fmt.Errorf("the reaction of %s: %w", saga.def.name, err)
				}
				d.effects = append(d.effects, effect{value: delivery{saga.def.name, key}, message: m})
			}
		}
	}
	return nil
}

// write writes an effect of a decision, and adds events to the reply.
func (t *turn) write(e effect, r *reply) error {
	switch v := e.value.(type) {
	case Event:
		r.Events = append(r.Events, e.encoded)
		return t.history.Put(eventKey(t.key, v.Version), e.encoded, v.Time.UnixMilli())
	case Sent:
		if e.message.Kind == kindOutcome {
			return t.send(t.def.name, t.key, e.message)
		}
		return t.send(t.def.targets[reflect.TypeOf(v.Command)].name, v.Key, e.message)
	case delivery:
		return t.send(v.entity, v.key, e.message)
	case Timer:
		return t.timers.Set(t.c, timerKey(t.key, e.message.Type), t.now.Add(v.After), e.message)
	}
	return t.timers.Cancel(t.c, timerKey(t.key, e.message.Type))
}

// load returns the state of the key after all its events.
func (t *turn) load() (*snapshot, error) {
	s, found, err := t.snapshots.Get(t.c, t.key)
	if err != nil || found && s.current {
		return s, err
	}
	if !found {
		s = &snapshot{}
	}
	stored := *s
	if err = s.catchUp(t.def, t.history, t.key); err == nil && s.Version > stored.Version {
		err = t.snapshots.Put(t.c, t.key, s)
	}
	if err != nil && s.Version > stored.Version { // otherwise it stays, as the proof that events are missing
		err = errors.Join(err, t.snapshots.Delete(t.c, t.key))
	}
	s.current = err == nil
	return s, err
}

// pageBytes is the size after which the answer to a read ends.
const pageBytes = 128 << 10

// read answers with the version of the key, and with its state or some events.
func (t *turn) read() error {
	s, err := t.load()
	if err = cmp.Or(t.message.checkEnvelope(), err); err != nil {
		return t.turnAway(codeOf(err), err)
	}
	r := reply{Version: s.Version}
	switch m := t.message; {
	case m.State && s.Version > 0:
		r.Shape = t.def.stateShape
		if r.State, err = marshal(s.State); len(r.State) > maxDecisionBytes {
			err = fmt.Errorf("the state has %d bytes, but a reply can have %d: use StateAt or a projection", len(r.State), maxDecisionBytes)
		}
	case m.From > 0:
		if r.Events, err = t.events(m.From, s.Version, pageBytes); err == nil {
			err = checkPage(r.Events)
		}
	}
	if err != nil {
		return t.turnAway(codeFailed, err)
	}
	return t.answerCaller(r)
}

// checkPage returns an error if events do not fit into a reply, which would stop the task. Imported events can have any size, and grow
// when they are encoded again.
func checkPage(events []json.RawMessage) error {
	const limit = 900 << 10
	encoded, err := json.Marshal(events)
	if len(encoded) > limit {
		return fmt.Errorf("the next events have %d bytes, but a reply can have %d: read them with a client that has the app", len(encoded), limit)
	}
	return err
}

// events returns the events from one version to another, or the first ones if they have more than limit bytes.
func (t *turn) events(from, to int64, limit int) (events []json.RawMessage, err error) {
	for version := from; version <= to && limit > 0; version++ {
		encoded, found, err := t.history.Get(nil, eventKey(t.key, version))
		if err != nil || !found {
			return nil, cmp.Or(err, t.def.missing(t.key, version))
		}
		events, limit = append(events, encoded), limit-len(encoded)
	}
	return events, nil
}
