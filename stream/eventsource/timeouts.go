package eventsource

import (
	"cmp"
	"time"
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

// setTimeout sets or replaces a timeout of the key.
func (t *turn) setTimeout(wait time.Duration, m message) error {
	if t.message.Kind == kindTimeout { // otherwise a timeout that sets itself again would keep the time from advancing
		wait = max(wait, time.Millisecond)
	}
	due := t.now.Add(wait).Truncate(time.Millisecond)
	if err := t.cancelTimeout(m.Name); err != nil {
		return err
	}
	if err := t.put(timeoutKey(t.key, m.Name), &pendingRow{Message: m, Due: due}); err != nil {
		return err
	}
	return t.due.add(t.agent, entry{due.UnixMilli(), t.key, m.Name})
}

func (t *turn) cancelTimeout(name string) error {
	row, err := t.get(timeoutKey(t.key, name))
	if err != nil || row == nil {
		return err
	}
	return cmp.Or(t.due.remove(t.agent, entry{row.Due.UnixMilli(), t.key, name}), t.delete(timeoutKey(t.key, name)))
}

// fire handles a timeout that is due. Its row stays until it is decided, so that a message which is parked in front of it can still cancel it.
func (a *agent) fire(e entry) error {
	row, err := a.get(timeoutKey(e.key, e.name))
	if err = cmp.Or(err, a.due.remove(a, e)); err != nil || row == nil {
		return err
	}
	t, err := a.begin(e.key, &row.Message, row.Due)
	if err != nil {
		return err
	}
	return t.take()
}

// isCancelled reports whether the message is a timeout that has been cancelled or replaced.
func (t *turn) isCancelled() (bool, error) {
	if t.message.Kind != kindTimeout {
		return false, nil
	}
	row, err := t.get(timeoutKey(t.key, t.message.Name))
	return row == nil || row.Message.ID != t.message.ID, err
}
