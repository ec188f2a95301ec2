package eventsource

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/encoded"
	"github.com/leatlog/leat/topology"
)

// agent does the work of a task that no record asks for: timeouts, parked messages and calls. It implements [plan.Agent].
//
// All of that is in one permanent store. Its keys are text with tabs between the parts, which no name can contain:
//
//	timeout  key   name             a pendingRow
//	parked   key   number           a pendingRow
//	call     key   id               a pendingRow
//	due      time  key   name       an index of the timeouts
//	attempt  type  time  key  id    an index of the calls
//	epoch                           an entityinfo.Epoch
//
// Suppose that a seat is held until 12:00, the cluster stores its payment at 11:59, and the app is down until 12:05. By the clock of
// the app, the seat would expire before the payment is read. So the only clock of an entity is the time at which the cluster has appended
// each message, and a timeout fires before the first message that was appended at or after its deadline.
//
// If no message comes, the task writes one to its own partition, a tick. The clock of the app only says when that is worth a try. When
// the tick comes back, everything before it has been read, including transactions that were open. The rejected alternative is to compare
// the end of the partition with the clock of the app. That would depend on two clocks, and a replay could not repeat it.
type agent struct {
	*operator
	c     *topology.ProcessorContext
	ctx   plan.AgentContext
	store plan.Store
	// tracer is nil unless the app continues traces.
	tracer plan.Tracer

	due     index
	overdue overdue
	// tickID is the id of the tick that is on its way, or "". It was sent at the wall time tickedAt.
	tickID   string
	tickedAt int64
	// lead is a low estimate of how far the clock of the cluster is ahead of that of the app.
	lead int64

	// epoch is the epoch of the valid snapshots, or 0 before enterEpoch.
	epoch int64

	parking
	calling
	// unloadable has the errors of keys whose state cannot be computed. Only another program can change that.
	unloadable map[string]error
	decisions  entityinfo.Decisions
}

// pendingRow is a timeout, a parked message or a call.
type pendingRow struct {
	Message message `json:"message"`
	// Due is when a timeout fires, or the time of the next attempt of a call.
	Due time.Time `json:"due,omitzero"`
	// Deadline is a timeout's original Due, and is only set if late steps have postponed the timeout. See steps.go.
	Deadline time.Time `json:"deadline,omitzero"`
	// Steps and AtLeastMS are set while a timeout waits for steps. It will fire at least AtLeastMS after the last one.
	Steps     []step `json:"steps,omitempty"`
	AtLeastMS int64  `json:"at_least_ms,omitempty"`
	// Ticks are sent when a call's first attempt has ended or has run for TickAfterMS. Ticked is set afterwards.
	Ticks       []message `json:"ticks,omitempty"`
	TickAfterMS int64     `json:"tick_after_ms,omitempty"`
	Ticked      bool      `json:"ticked,omitempty"`
	// Since is when a parked message has arrived, or when the first failed attempt of a call began.
	Since    time.Time `json:"since,omitzero"`
	Attempts int       `json:"attempts,omitempty"`
	Error    string    `json:"error,omitempty"`
}

func pendingTopic(entity string) string { return entity + "-pending" }

// pendingStore returns the store of the agent.
func (op *operator) pendingStore() *encoded.Store {
	name := pendingTopic(op.def.name)
	waits := false
	for r := range op.def.handlers {
		waits = waits || r.kind == kindTimeout || r.kind == kindResult
	}
	return encoded.NewStore(state.Spec{Name: name, Topic: name, KeyFormat: "string", ValueFormat: "json(pending)"}).WithAgent(waits, op.newAgent)
}

func (op *operator) newAgent(c *topology.ProcessorContext, ctx plan.AgentContext) (_ plan.Agent, err error) {
	a := &agent{operator: op, c: c, ctx: ctx, tracer: plan.TracerOf(ctx), due: newIndex("due"), unloadable: map[string]error{}}
	a.store, err = op.pending.In(c)
	if err != nil {
		return nil, err
	}
	if err := a.openParking(); err != nil {
		return nil, err
	}
	return a, a.openCalls()
}

func rowKey(parts ...string) string { return strings.Join(parts, "\t") }

// sortable returns a number as a text that sorts like it.
func sortable(n int64) string { return fmt.Sprintf("%016d", n) }

// get returns a row, or nil.
func (a *agent) get(key string) (*pendingRow, error) {
	encoded, found, err := a.store.Get(nil, []byte(key))
	if err != nil || !found {
		return nil, err
	}
	row := &pendingRow{}
	return row, a.decodeRow(key, encoded, row)
}

func (a *agent) decodeRow(key string, encoded []byte, row any) error {
	if err := json.Unmarshal(encoded, row); err != nil {
		return a.c.Fail(fmt.Errorf("the row %q of topic %s is damaged: restore the topic from a backup: %w", key, pendingTopic(a.def.name), err))
	}
	return nil
}

func (a *agent) put(key string, row any) error {
	encoded, err := json.Marshal(row)
	if err != nil {
		return a.c.Fail(err)
	}
	return a.store.Put([]byte(key), encoded, a.ctx.WallTime())
}

func (a *agent) delete(key string) error { return a.store.Delete([]byte(key), a.ctx.WallTime()) }

// each calls f for the rows whose keys begin with some parts, in order. f gets the parts of the key, and must not change the store.
func (a *agent) each(prefix string, f func(parts []string, row *pendingRow)) (err error) {
	scanErr := a.store.Scan([]byte(prefix+"\t"), []byte(prefix+"\n"), false, func(key, encoded []byte) bool {
		row := &pendingRow{}
		if err = a.decodeRow(string(key), encoded, row); err == nil {
			f(strings.Split(string(key), "\t"), row)
		}
		return err == nil
	})
	if scanErr != nil {
		return scanErr
	}
	return err
}

// Approach fires a timeout that is due, or else tries a parked message again.
func (a *agent) Approach(timestamp int64) (worked bool, err error) {
	a.lead = max(a.lead, timestamp-a.ctx.WallTime())
	switch first, err := a.due.first(a); {
	case err != nil:
		return false, err
	case first.due <= timestamp:
		return true, a.fire(first)
	}
	return a.retryParked(timestamp)
}

// Punctuate advances the calls, and sends a tick. A replay finds the results of both in its input.
func (a *agent) Punctuate() (worked bool, err error) {
	if a.ctx.Replaying() {
		return false, nil
	}
	if err := a.enterEpoch(); err != nil {
		return false, err
	}
	if worked, err := a.advanceCalls(); worked || err != nil {
		return worked, err
	}
	a.checkOverdue()
	return false, cmp.Or(a.tickForSlowCalls(), a.tick())
}

// tickAgain is the time after which a task sends another tick although the last one has not come back.
const tickAgain = time.Minute

// tick sends a tick if something is probably due, and otherwise asks for a punctuation at that time.
func (a *agent) tick() error {
	next, err := a.due.first(a)
	if a.retryAt < next.due {
		next = entry{due: a.retryAt, key: a.retryKey}
	}
	if err != nil || next.due == never {
		return err
	}
	now, at := a.ctx.WallTime(), next.due-a.lead
	if a.tickID != "" && now >= a.tickedAt {
		at = max(at, a.tickedAt+tickAgain.Milliseconds())
	}
	if now < at {
		a.ctx.WakeAt(at)
		return nil
	}
	a.tickID = strconv.FormatInt(now, 10)
	a.tickedAt = now
	return a.send(a.def.name, next.key, message{Kind: kindTick, ID: a.tickID}) // any key of the partition would do
}

// ticked notes that a tick has come back. If it was too early, the clock of the app is ahead, and the next one waits longer.
func (a *agent) ticked(id string, appended time.Time) {
	if id == a.tickID {
		a.tickID = ""
		a.lead = max(min(0, appended.UnixMilli()-a.tickedAt), appended.UnixMilli()-a.ctx.WallTime())
	}
}

// send sends a message to an entity.
func (a *agent) send(entity, key string, m message) error {
	return a.peer(entity).ForwardRecord(a.c, &topology.Record[string, message]{Key: key, Value: m, Time: a.c.WallTime()})
}

// Flush implements [plan.Agent].
func (a *agent) Flush() (holds bool, err error) {
	if len(a.uncommitted) > 0 {
		a.ctx.WakeAt(0)
	}
	first, err := a.due.first(a)
	return first.due != never || len(a.due.hidden)+a.calls+a.parkedMessages > 0, err
}

// Figures implements [plan.Agent].
func (a *agent) Figures() plan.AgentFigures {
	f := plan.AgentFigures{Operator: a.def.name, Parked: a.parkedMessages, Waiting: a.calls, Failing: a.failingCalls, WhyFailing: a.whyFailing}
	for _, l := range a.lanes {
		f.Waiting -= l.running
	}
	if k := a.parked[a.retryKey]; k != nil {
		f.WhyParked = k.reason
	}
	return f
}
