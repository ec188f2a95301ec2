package eventsource

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/topology"
)

// MaxParked sets how many keys each partition of the entity may park, 100,000 by default, because each needs some memory. When a partition has
// that many, it stops at the next key that it would have to park, and loses nothing. It continues after a deploy that fixes the cause or raises
// the limit. The messages of a parked key are only in the store, and do not count. So one busy key never stops the others.
func MaxParked(keys int) Option {
	return func(d *definition) {
		d.maxParked = keys
		if keys < 1 {
			d.mistake("MaxParked has %d: use at least 1", keys)
		}
	}
}

// parking is the part of an [agent] that knows the parked keys.
//
// If the function for the outcome of a payment fails, skipping the message would lose money, and stopping the task would stop all other keys.
// So the message is parked: it moves to the store, and later messages of its key queue behind it. A caller can retry, and gets an error instead.
//
// The functions are pure, so it usually takes another program to get further. A new task therefore tries all keys before its first
// message. Pauses are kept only in memory, and count by the timestamps of the messages.
type parking struct {
	parked         map[string]*parkedKey
	parkedMessages int
	// retryAt is the earliest time at which a key is tried again, and retryKey is a parked key. round has the keys that are being tried.
	retryAt  int64
	retryKey string
	round    []string
}

type parkedKey struct {
	// The numbers of its rows are from first to before next. Discarded messages leave gaps.
	first, next int64
	messages    int
	retryAt     int64
	pause       time.Duration
	reason      string
}

const firstParkedPause, longestParkedPause = time.Second, time.Minute

func parkedRowKey(key string, number int64) string { return rowKey("parked", key, sortable(number)) }

func (a *agent) openParking() error {
	a.parked = map[string]*parkedKey{}
	a.retryAt = never
	return a.each("parked", func(parts []string, row *pendingRow) {
		key := parts[1]
		number, _ := strconv.ParseInt(parts[2], 10, 64)
		if a.parked[key] == nil {
			a.parked[key] = &parkedKey{first: number, reason: row.Error}
			a.retryBy(key, 0)
		}
		a.parked[key].next = number + 1
		a.parked[key].messages++
		a.parkedMessages++
	})
}

// retryBy sets the time at which a key is tried again.
func (a *agent) retryBy(key string, at int64) {
	a.parked[key].retryAt = at
	if at < a.retryAt {
		a.retryAt = at
		a.retryKey = key
	}
}

// park parks the message. failure is nil if its key is parked already.
func (h *handling) park(failure error) error {
	k := h.parked[h.key]
	row := &pendingRow{Message: *h.message, Since: h.now}
	if k == nil && len(h.parked) >= h.def.maxParked && h.message.Kind != kindTimeout { // a timeout has been in the store before
		return fmt.Errorf("%w: the partition has %d parked keys and cannot park key %q too: "+
			"deploy a fix for the errors that `leat entity parked %s` shows, or raise MaxParked; it cannot read a request to discard before that", topology.ErrTemporary, len(h.parked), h.key, h.def.name)
	}
	if k == nil {
		k = &parkedKey{}
		h.parked[h.key] = k
		row.Error = h.postpone(k, failure)
	}
	h.count(&refusal{Code: entityinfo.Parked, Reason: k.reason})
	k.next++
	k.messages++
	h.parkedMessages++
	return h.put(parkedRowKey(h.key, k.next-1), row)
}

// postpone reports the failure of the first message of a parked key, and returns its text. Keys that are due in the same second share a tick.
func (h *handling) postpone(k *parkedKey, failure error) string {
	k.reason = shorten(h.explain(failure).Error())
	k.pause = min(max(2*k.pause, firstParkedPause), longestParkedPause)
	h.retryBy(h.key, h.now.Add(k.pause).Truncate(time.Second).UnixMilli())
	h.ctx.Warn(h.def.name, fmt.Errorf("a key is parked, and continues after a deploy with a fix: %s", k.reason))
	return k.reason
}

// unpark removes a parked message.
func (a *agent) unpark(key string, number int64) error {
	k := a.parked[key]
	a.parkedMessages--
	k.messages--
	if k.messages == 0 {
		delete(a.parked, key)
	}
	return a.delete(parkedRowKey(key, number))
}

// retryParked tries one parked message again, and reports whether it has found something to do.
func (a *agent) retryParked(now int64) (worked bool, err error) {
	if len(a.round) == 0 && a.retryAt <= now {
		a.retryAt = never
		for key, k := range a.parked {
			if k.retryAt <= now {
				a.round = append(a.round, key)
			} else {
				a.retryBy(key, k.retryAt)
			}
		}
		slices.Sort(a.round)
	}
	if len(a.round) == 0 {
		return false, nil
	}
	key := a.round[0]
	k := a.parked[key]
	if k == nil || k.retryAt > now {
		a.round = a.round[1:]
		return true, nil
	}
	row, err := a.get(parkedRowKey(key, k.first))
	if err != nil || row == nil {
		k.first++
		return true, err
	}
	h, err := a.begin(key, &row.Message, time.UnixMilli(max(now, row.Since.UnixMilli())).UTC())
	if err != nil {
		return true, err
	}
	return true, h.resume(k, row)
}

// resume decides about the first parked message of the key.
func (h *handling) resume(k *parkedKey, row *pendingRow) error {
	done, err := h.isCancelled()
	if err == nil && !done {
		done, err = h.repeat()
	}
	var failure error
	if err == nil && !done {
		failure, err = h.attempt()
	}
	switch {
	case err != nil:
		return err
	case failure == nil:
		k.pause = 0
		return h.unpark(h.key, k.first)
	case h.postpone(k, failure) == row.Error:
		return nil
	}
	row.Error = k.reason
	return h.put(parkedRowKey(h.key, k.first), row)
}

// discard handles the request of an operator to give up a parked message or a call.
func (h *handling) discard() error {
	found, err := h.discardCall()
	rows := map[int64]*pendingRow{} // a stream can have sent a command twice
	err = cmp.Or(err, h.each(rowKey("parked", h.key), func(parts []string, row *pendingRow) {
		number, _ := strconv.ParseInt(parts[2], 10, 64)
		if row.Message.ID == h.message.ID {
			rows[number] = row
		}
	}))
	for _, number := range slices.Sorted(maps.Keys(rows)) {
		found = true
		err = cmp.Or(err, h.discardParked(number, &rows[number].Message))
	}
	switch {
	case err != nil:
		return err
	case !found:
		return h.answerCaller(reply{Error: refuse(codeInvalid, "key %q has no parked message and no call with the id %q", h.key, h.message.ID)})
	case h.parked[h.key] != nil:
		h.retryBy(h.key, 0)
	}
	return h.answerCaller(reply{})
}

// discardParked makes a parked message fail for good. That is its outcome, so a saga learns of it, and it does not return if it is read again.
func (h *handling) discardParked(number int64, m *message) error {
	other, err := h.begin(h.key, m, h.now)
	if err = cmp.Or(err, h.unpark(h.key, number)); err != nil {
		return err
	}
	if done, err := other.isCancelled(); done || err != nil {
		return err
	}
	if done, err := other.repeat(); done || err != nil {
		return err
	}
	r := reply{Error: refuse(codeFailed, "an operator has discarded it")}
	if !other.fromStream() { // conclude reports those
		other.report(r.Error.err())
	}
	return other.conclude(r, nil)
}
