package eventsource

import (
	"cmp"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// Suppose that an order must be paid by 12:00, and that the app is down from 11:50 to 12:05. A payment arrives in a stream's
// input at 11:59, and a client sends a command at 12:01. The client's command is stored first, because the stream only turns
// the payment into a command at 12:05. The timeout must precede the client's command, but follow the payment.
//
// So a message that finds an overdue timeout of its key is late, and waits until a tick fires that timeout, or until an earlier
// message cancels it. Other keys continue meanwhile. This applies only if the entity has earlier input to wait for, see
// [agent.awaitsUpstream]. Otherwise the late message fires the timeout at once.
//
// A late message is stored like a timeout that is due at the message's [inputTime]. So ticks and later messages release it at
// its place among the key's timeouts, a rescale moves it, and a process of Leat 0.3 decides it too.
//
// One sender's messages must stay in order, although their input times can go backward. So a row of the kind lastLateRow notes
// when the sender's last waiting message is due, and the sender's next message counts as no earlier than that.

// latePrefix begins the name under which a late message is stored. No timeout can have a name with a control character. The
// name sorts after those of the timeouts, which fire first if they are due in the same millisecond.
const latePrefix = "\U0010FFFF\x01"

const lastLateRow = "last-late"

// lateNames returns the range of the row keys of a key's late messages. within selects the names that continue with it.
func lateNames(key, within string) (from, to []byte) {
	prefix := timeoutKey(key, latePrefix+within)
	return []byte(prefix), []byte(prefix + "\xff")
}

// lastLateKey returns the key of a sender's lastLateRow. All streams count as one sender.
func lastLateKey(key, entity, senderKey string) string {
	return entityinfo.RowKey(lastLateRow, key, entityinfo.Digest(entity, senderKey))
}

// checkForLateSenders sets [agent.hasLateSenders].
func (a *agent) checkForLateSenders() error {
	a.hasLateSenders = false
	from, to := entityinfo.RowsUnder(lastLateRow)
	return a.store.Scan(from, to, false, func(_, _ []byte) bool {
		a.hasLateSenders = true
		return false
	})
}

// isFromApp reports whether a stream or an entity of this app has sent a record. Other records are in the order of their times.
func isFromApp(headers []plan.Header) bool {
	_, found := plan.FindHeader(headers, plan.HeaderInputTime)
	return found
}

// timeInOrder returns a record's [inputTime], or a later time if the record must follow its sender's waiting message.
func (a *agent) timeInOrder(r *plan.Record) (int64, error) {
	at := inputTime(r.Headers, r.Timestamp)
	if !a.hasLateSenders || !isFromApp(r.Headers) {
		return at, nil
	}
	var m struct {
		Kind   kind   `json:"kind"`
		Entity string `json:"entity"`
		Key    string `json:"key"`
	}
	if malformed := json.Unmarshal(r.Value, &m); malformed != nil || m.Kind == kindTick {
		return at, nil
	}
	last, err := a.get(lastLateKey(string(r.Key), m.Entity, m.Key))
	if err != nil || last == nil {
		return at, err
	}
	return max(at, last.Due.UnixMilli()), nil
}

// edgeOf returns the first or the last row key in a range, or "".
func (a *agent) edgeOf(from, to []byte, last bool) (rowKey string, err error) {
	err = a.store.Scan(from, to, last, func(key, _ []byte) bool {
		rowKey = string(key)
		return false
	})
	return rowKey, err
}

// firstLate returns the entry of a key's first waiting message. Its time is [never] if there is none.
func (a *agent) firstLate(key string) (entry, error) {
	from, to := lateNames(key, "")
	for {
		rowKey, err := a.edgeOf(from, to, false)
		if err != nil || rowKey == "" {
			return entry{due: never}, err
		}
		row, err := a.get(rowKey)
		if err != nil {
			return entry{due: never}, err
		}
		_, _, name := entityinfo.SplitPendingKey([]byte(rowKey))
		e := entry{row.Due.UnixMilli(), key, name}
		if indexed, err := a.get(a.due.keyOf(e)); err != nil || indexed != nil {
			return e, err
		}
		if err := a.forgetLate(e, row); err != nil { // Leat 0.3 has decided the message, and left its row behind
			return entry{due: never}, err
		}
	}
}

// takeLate handles a message that has found an overdue timeout. due is its [agent.timeInOrder], and fromApp is as in [isFromApp].
func (h *handling) takeLate(due int64, fromApp bool) error {
	// Look for an earlier outcome now, because it may be forgotten by the time the message is released.
	first, err := h.findOutcome()
	if err != nil {
		return err
	}
	h.first = first
	isRepeated := first != nil && (first.Unclear == nil || h.wasRefused() != nil)
	if isRepeated || h.message.checkCarriable(maxCommandBytes) != nil {
		return h.take()
	}
	name, err := h.nextLateName(due)
	if err != nil {
		return err
	}
	row := &pendingRow{
		Message: h.message.carriable(maxCommandBytes), Due: time.UnixMilli(due).UTC(), Deadline: h.now,
		Late: &entityinfo.Late{InputTime: h.input, Call: h.call, ReplyTo: h.replyTo, Resent: h.resent},
	}
	if err := errors.Join(h.put(timeoutKey(h.key, name), row), h.due.add(h.agent, entry{due, h.key, name})); err != nil || !fromApp {
		return err
	}
	h.hasLateSenders = true
	return h.put(lastLateKey(h.key, h.message.Entity, h.message.Key), &pendingRow{Message: message{Name: name}, Due: row.Due})
}

// nextLateName returns a name that sorts by due, and then by arrival.
func (h *handling) nextLateName(due int64) (string, error) {
	from, to := lateNames(h.key, sortable(due))
	last, err := h.edgeOf(from, to, true)
	if err != nil {
		return "", err
	}
	number, err := strconv.ParseInt(cmp.Or(strings.TrimPrefix(last, string(from)), "0"), 10, 64)
	return latePrefix + sortable(due) + sortable(number+1), err
}

// releaseLate handles a message that has waited. Its entry must already be removed from the index.
func (a *agent) releaseLate(e entry, row *pendingRow) error {
	if err := a.forgetLate(e, row); err != nil {
		return err
	}
	h, err := a.begin(e.key, &row.Message, row.Deadline)
	if err != nil {
		return err
	}
	h.input = row.Late.InputTime
	h.call = row.Late.Call
	h.replyTo = row.Late.ReplyTo
	h.resent = row.Late.Resent
	return h.take()
}

// forgetLate deletes a late message's row, and its sender's row unless the sender has a later message waiting.
func (a *agent) forgetLate(e entry, row *pendingRow) error {
	if err := a.delete(timeoutKey(e.key, e.name)); err != nil {
		return err
	}
	sender := lastLateKey(e.key, row.Message.Entity, row.Message.Key)
	last, err := a.get(sender)
	if err != nil || last == nil || last.Message.Name != e.name {
		return err
	}
	return a.delete(sender)
}
