package eventsource

import (
	"cmp"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
)

// NamedTimer stands for a call of [Decision.AfterNamed] in a test.
type NamedTimer struct {
	Name    string
	After   time.Duration
	Timeout any
}

// NamedCancelled stands for a call of [Decision.CancelNamed] in a test.
type NamedCancelled struct{ Name string }

// AfterNamed is [Decision.After] for a key that needs several timeouts of one type, such as one for each item of a cart. It replaces only
// the timeout with the same name, whatever its type is. A name is UTF-8 without control characters, of up to 512 bytes. After uses the name of
// the type.
func (d *Decision) AfterNamed(name string, wait time.Duration, timeout any) {
	m, err := d.timeout(timeout)
	m.Name = name
	d.add(effect{value: NamedTimer{name, max(0, wait), timeout}, message: m}, cmp.Or(err, checkName("name of the timeout", name)))
}

// CancelNamed removes the timeout with this name, if the key has one.
func (d *Decision) CancelNamed(name string) {
	d.add(effect{value: NamedCancelled{name}, message: message{Name: name}}, checkName("name of the timeout", name))
}

func timeoutKey(key, name string) string { return rowKey("timeout", key, name) }

// A saga usually sends a command, and sets a timeout for its outcome. Suppose that it begins with a command that the cluster has stored
// during an outage. The deadline has passed when the app decides, so the timeout would come before the first step had a chance.
//
// The clock of the app must not decide that, see [agent]. So such a decision also sends a tick with the name of the timeout to its own
// key. The time of that tick says when the other messages of the decision were sent. The timeout does not fire before the tick is back, and
// then gets at least half of its wait. Counting all of it from the tick would make every deadline depend on the speed of the app.

// awaitsAnswer reports whether a decision sends a command or asks for a call.
func awaitsAnswer(effects []effect) bool {
	return slices.ContainsFunc(effects, func(e effect) bool {
		_, sends := e.value.(Sent)
		_, calls := e.value.(Called)
		return sends || calls
	})
}

// setTimeout sets or replaces a timeout of the key. awaits is the result of awaitsAnswer for its decision.
func (h *handling) setTimeout(wait time.Duration, m message, awaits bool) error {
	if h.message.Kind == kindTimeout { // otherwise a timeout that sets itself again would keep the time from advancing
		wait = max(wait, time.Millisecond)
	}
	due := h.now.Add(wait).Truncate(time.Millisecond)
	if _, err := h.removeTimeout(m.Name); err != nil {
		return err
	}
	row := &pendingRow{Message: m, Due: due}
	if awaits && h.message.Kind != kindTimeout { // a timeout that sets itself again keeps its schedule, and catches up
		row.AtLeastMS = wait.Milliseconds() / 2
	}
	return cmp.Or(h.putTimeout(h.key, row), h.sendTickFor(h.key, row))
}

func (a *agent) putTimeout(key string, row *pendingRow) error {
	return cmp.Or(a.put(timeoutKey(key, row.Message.Name), row), a.due.add(a, entry{row.Due.UnixMilli(), key, row.Message.Name}))
}

// sendTickFor sends the tick for a timeout, if that waits for one.
func (a *agent) sendTickFor(key string, row *pendingRow) error {
	if row.AtLeastMS == 0 {
		return nil
	}
	return a.send(a.def.name, key, message{Kind: kindTick, ID: row.Message.ID, Name: row.Message.Name})
}

// settleDeadline handles the tick for a timeout, which the cluster has appended at a time.
func (a *agent) settleDeadline(key string, tick *message, appended time.Time) error {
	row, err := a.get(timeoutKey(key, tick.Name))
	if err != nil || row == nil || row.Message.ID != tick.ID || row.AtLeastMS == 0 {
		return err
	}
	if err := a.due.remove(a, entry{row.Due.UnixMilli(), key, tick.Name}); err != nil {
		return err
	}
	row.Due = time.UnixMilli(max(row.Due.UnixMilli(), appended.UnixMilli()+row.AtLeastMS)).UTC()
	row.AtLeastMS = 0
	return a.putTimeout(key, row)
}

func (h *handling) cancelTimeout(name string) error {
	row, err := h.removeTimeout(name)
	if err == nil && row != nil {
		h.countMessage(&row.Message, &refusal{Code: entityinfo.Cancelled})
	}
	return err
}

// removeTimeout returns the timeout that it has removed, or nil.
func (h *handling) removeTimeout(name string) (*pendingRow, error) {
	row, err := h.get(timeoutKey(h.key, name))
	if err != nil || row == nil {
		return nil, err
	}
	return row, cmp.Or(h.due.remove(h.agent, entry{row.Due.UnixMilli(), h.key, name}), h.delete(timeoutKey(h.key, name)))
}

// fire handles a timeout that is due. Its row stays until it is decided, so that a message which is parked in front of it can still cancel it.
func (a *agent) fire(e entry) error {
	row, err := a.get(timeoutKey(e.key, e.name))
	if err == nil && row != nil && row.AtLeastMS > 0 { // its tick is probably on its way, but retention may have deleted it
		a.due.hide(e)
		return a.sendTickFor(e.key, row)
	}
	if err = cmp.Or(err, a.due.remove(a, e)); err != nil || row == nil {
		return err
	}
	h, err := a.begin(e.key, &row.Message, row.Due)
	if err != nil {
		return err
	}
	return h.take()
}

// isCancelled reports whether the message is a timeout that has been cancelled or replaced.
func (h *handling) isCancelled() (bool, error) {
	if h.message.Kind != kindTimeout {
		return false, nil
	}
	row, err := h.get(timeoutKey(h.key, h.message.Name))
	return row == nil || row.Message.ID != h.message.ID, err
}
