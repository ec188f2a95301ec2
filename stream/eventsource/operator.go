package eventsource

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// turn is the work on one message. It first does everything that can fail because of the message, and only then writes. Errors of the
// writes stop the task.
type turn struct {
	*agent
	key     string
	message *message
	// call is the value of callHeader, or nil.
	call []byte
	// now is the time at which the cluster has appended the message, the deadline of a timeout, or the time at which a parked message is tried.
	now      time.Time
	history  state.Store
	remember outcomes

	// repeat sets these. first is what is remembered of the id, or nil.
	fingerprint string
	first       *outcome
	// version is that of the key after attempt.
	version int64
}

func (a *agent) begin(key string, m *message, now time.Time) (t *turn, err error) {
	m.correlate(a.def.name, key)
	t = &turn{agent: a, key: key, message: m, now: now}
	if t.history, err = a.def.history.In(a.c); err != nil {
		return nil, err
	}
	store, err := a.outcomes.In(a.c)
	if err == nil {
		t.remember, err = openOutcomes(a.def, a.c, store, t.history)
	}
	return t, a.c.Fail(err) // it is not the fault of the message, so no policy may skip it
}

// process handles a record of the topic of commands. The agent has done what comes before it.
func (op *operator) process(c *topology.ProcessorContext, r *topology.Record[string, message]) error {
	a := op.pending.Agent(c).(*agent)
	if r.Value.Kind == kindTick && r.Value.Name != "" {
		return a.settleDeadline(r.Key, &r.Value, r.Time)
	} else if r.Value.Kind == kindTick {
		a.ticked(r.Value.ID, r.Time)
		return nil
	}
	t, err := a.begin(r.Key, &r.Value, r.Time)
	if err != nil {
		return err
	}
	if call := r.Header(callHeader); len(call) <= maxNameBytes {
		t.call = call
	}
	if err := t.message.check(t.key); err != nil {
		return t.turnAway(codeFailed, err)
	}
	t.adoptTrace(r.Headers)
	switch p := client.PartitionOf([]byte(t.key), c.Tasks()); {
	case p != c.Task().Partition: // two tasks must never decide for the same key, and a copy would lose its place among the timeouts
		return t.turnAway(codeFailed, fmt.Errorf("it is in partition %d, but its key belongs in %d: use the partitioner murmur2, "+
			"which is partitioner=murmur2_random in librdkafka", c.Task().Partition, p))
	case t.message.Kind == kindRead:
		return t.read()
	case t.remember.expired(r.Time) && !mutant.Is(mutant.ExpiredCommandDecided):
		return t.expire()
	case t.message.Kind == kindDiscard:
		return t.discard()
	}
	if err := t.remember.advance(r.Time, op.def.remember); err != nil {
		return err
	}
	return t.take()
}

// expire handles a message that is older than the outcomes that are remembered.
func (t *turn) expire() error {
	if t.ctx.Replaying() {
		return nil
	}
	if t.fromStream() {
		if first, err := t.findOutcome(); err != nil || first != nil {
			return err
		}
	}
	return t.turnAway(codeExpired, fmt.Errorf("it was stored at %s, and is not decided, because the outcomes of that time are not known: that is normal if "+
		"commands are read again, as by a new app, or if they are older than an import; otherwise check the clocks of the brokers", t.now.Format(time.RFC3339)))
}

// explain adds the message and its key to an error.
func (t *turn) explain(err error) error {
	m := t.message
	return fmt.Errorf("%s %q for key %.100q: %w", strings.TrimSpace(fmt.Sprintf("%s %.100s", cmp.Or(m.Kind, "command"), m.Type)), shorten(m.ID), t.key, err)
}

// report shows that the message could not be handled, in the log, a metric and the console.
func (t *turn) report(err error) { t.c.Drop(t.explain(err)) }

// turnAway answers a message without looking at it any further. [Client.Refused] lists it if it comes from a stream.
func (t *turn) turnAway(code string, err error) error {
	why := refuse(code, "%s", err)
	t.report(err)
	if t.count(why); t.fromStream() { // its key and its id can be anything, so its trace has others
		m := message{ID: shorten(t.message.ID), Type: shorten(t.message.Type)}
		if len(t.message.Data) <= maxCommandBytes {
			m.Data = t.message.Data
		}
		id := ownID(t.key, t.message.ID, t.message.fingerprint())
		if err := t.remember.add("", id, outcome{Fingerprint: id, Error: why, Refused: &refusedCommand{shorten(t.key), t.now, m}}); err != nil {
			return err
		}
	}
	return t.answerCaller(reply{Error: why})
}

// fromStream reports whether the message is a command that no one waits for: neither a caller nor a saga.
func (t *turn) fromStream() bool {
	return t.message.Kind == kindCommand && t.message.Entity == "" && t.call == nil
}

// answerCaller writes a reply, unless the message comes from an entity.
func (t *turn) answerCaller(r reply) error {
	if t.message.Entity != "" || t.message.Kind == kindTimeout {
		return nil
	}
	r.ID, r.Partition = shorten(t.message.ID), t.c.Task().Partition
	record := &topology.Record[string, reply]{Key: shorten(t.key), Value: r, Time: t.c.WallTime()}
	if t.call != nil {
		record.Headers = []topology.Header{{Key: callHeader, Value: t.call}}
	}
	return t.replies.ForwardRecord(t.c, record)
}

// take handles a message when it arrives: it repeats its first outcome, decides about it, or parks it.
func (t *turn) take() error {
	if done, err := t.repeat(); done || err != nil {
		return err
	}
	switch k := t.parked[t.key]; {
	case k != nil && t.retriedByCaller():
		return t.refuseForNow(refuse(codeParked, "key %q continues when the app is fixed: %s", t.key, k.reason))
	case k != nil:
		return t.park(nil)
	}
	switch failure, err := t.attempt(); {
	case failure == nil || err != nil:
		return err
	case !t.retriedByCaller():
		return t.park(failure)
	case errors.Is(failure, ErrNotUnderstood), errors.Is(failure, topology.ErrTemporary):
		t.report(failure)
		return t.refuseForNow(refuse(codeOf(failure), "%s", failure))
	default:
		t.report(failure)
		return t.conclude(reply{Version: t.version, Error: refuse(codeFailed, "%s", failure)}, nil)
	}
}

// repeat answers a message whose id the key has had before, and reports whether it has done so.
func (t *turn) repeat() (done bool, err error) {
	m := t.message
	fingerprint, notUnderstood := t.def.fingerprint(m)
	t.fingerprint = fingerprint
	if t.first, err = t.findOutcome(); err != nil {
		return false, err
	}
	switch first, notUnderstood := t.first, cmp.Or(notUnderstood, t.wasRefused()); {
	case notUnderstood != nil && t.retriedByCaller():
		t.report(notUnderstood)
		return true, t.refuseForNow(refuse(codeNotUnderstood, "%s", notUnderstood))
	case first == nil || first.Unclear != nil: // it has no outcome yet
		return false, nil
	case first.Fingerprint != fingerprint && notUnderstood != nil: // only a program that understands it can tell whether it is a retry
		return false, nil
	case first.Fingerprint != fingerprint:
		r := reply{Error: refuse(codeReused, "key %q has had another command with the id %q: give each command its own id", t.key, m.ID)}
		if t.count(r.Error); t.fromStream() { // its trace needs a row of its own
			err = t.rememberOutcome(ownID(m.ID, fingerprint), r)
		}
		return true, cmp.Or(err, t.answerCaller(r))
	}
	r := reply{Version: t.first.Version, Error: t.first.Error}
	if r.Events, err = t.events(r.Version-t.first.Events+1, r.Version, 2*maxDecisionBytes); err != nil {
		return true, t.turnAway(codeFailed, err)
	}
	t.count(&refusal{Code: entityinfo.Repeated})
	return true, t.answerCaller(r)
}

// attempt decides about the message and writes the results. After a failure nothing has changed.
func (t *turn) attempt() (failure, err error) {
	if m := t.message; m.Kind == kindCommand && m.Entity != "" && t.peer(m.Entity) == nil {
		return unclear("it comes from %.100q, and this program cannot answer that entity: deploy one that has both", m.Entity), nil
	}
	arrived := t.message.Metadata
	_, metadata, end := t.startSpan(context.Background(), report.DecideStep, t.message)
	t.message.Metadata = metadata
	defer func() {
		t.message.Metadata = arrived // the message may be parked and tried again
		end(cmp.Or(failure, err))
	}()
	r, effects, failure := t.decide()
	if t.version = r.Version; failure != nil {
		return failure, nil
	}
	return nil, t.conclude(r, effects)
}

// conclude writes the effects of a decision, remembers its outcome, and passes that to the sender of the message.
func (t *turn) conclude(r reply, effects []effect) error {
	m := t.message
	if t.count(r.Error); m.Kind == kindTimeout {
		if err := t.delete(timeoutKey(t.key, m.Name)); err != nil {
			return err
		}
	}
	awaits := awaitsAnswer(effects)
	for _, e := range effects {
		if err := t.write(e, awaits, &r); err != nil {
			return err
		}
	}
	if t.first == nil || t.first.Unclear != nil { // otherwise an operator has discarded another command with the same id
		if err := t.rememberOutcome(m.ID, r); err != nil {
			return err
		}
	}
	if m.Kind != kindCommand || t.peer(m.Entity) == nil {
		return t.answerCaller(r)
	}
	return t.send(m.Entity, m.Key, message{
		Kind: kindOutcome, ID: ownID(m.ID), Cause: m.ID, Type: m.Type, Data: m.Data, Entity: t.def.name, Key: t.key, Outcome: &r, Metadata: m.Metadata,
	})
}

// rememberOutcome remembers an outcome under an id. No one reads the reply for a stream, so its refused commands are reported and kept.
func (t *turn) rememberOutcome(id string, r reply) error {
	first := outcome{Fingerprint: t.fingerprint, Version: r.Version, Events: int64(len(r.Events)), Error: r.Error}
	if t.fromStream() && id == t.message.ID {
		if err := t.keepOutcome(first); err != nil {
			return err
		}
	}
	if r.Error != nil && t.fromStream() {
		first.Refused = &refusedCommand{t.key, t.now, *t.message}
		t.report(fmt.Errorf("no caller waits for this refusal, see `leat entity refused %s`: %w", t.def.name, r.Error.err()))
	}
	return t.remember.add(t.key, id, first)
}

// decide runs the user's functions and updates the snapshot. The reply lacks its events.
func (t *turn) decide() (r reply, effects []effect, err error) {
	m := t.message
	s, err := t.loadOnce()
	if err != nil {
		return r, nil, err
	}
	r.Version = s.Version
	h, input, err := t.def.input(m)
	if err != nil {
		return r, nil, err
	}
	if m.Expect != nil && *m.Expect != s.Version {
		r.Error = refuse(codeConflict, "the command expects version %d, but key %q has version %d", *m.Expect, t.key, s.Version)
		return r, nil, nil
	}
	t.backUp(s)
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
		return r, nil, errors.Join(err, t.restore(s))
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
				// After a repair of the events, another one can have the same version.
				id := ownID(t.def.name, e.Key, strconv.FormatInt(e.Version, 10), e.Command)
				m := message{Kind: kindEvent, ID: id, Cause: e.Command, Type: e.Type, Entity: t.def.name, Key: e.Key}
				m.Metadata = d.metadata
				m.Data, err = marshal(e.Data)
				// Keys often come from callers, who must not be able to stop a saga. If one is waiting, its command fails.
				if invalid := m.check(key); err == nil && invalid != nil && !t.retriedByCaller() {
					d.refused = errors.Join(d.refused, fmt.Errorf("%s does not get the event %s: %w", saga.def.name, e.Type, invalid))
					continue
				} else if err = cmp.Or(err, invalid); err != nil {
					return fmt.Errorf("the reaction of %s: %w", saga.def.name, err)
				}
				d.effects = append(d.effects, effect{value: delivery{saga.def.name, key}, message: m})
			}
		}
	}
	return nil
}

// write writes an effect of a decision, and adds events to the reply. awaits is that of setTimeout.
func (t *turn) write(e effect, awaits bool, r *reply) error {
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
		return t.setTimeout(v.After, e.message, awaits)
	case NamedTimer:
		return t.setTimeout(v.After, e.message, awaits)
	case Called:
		return t.askForCall(e.message)
	}
	return t.cancelTimeout(e.message.Name)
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
	s, err := t.loadOnce()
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
