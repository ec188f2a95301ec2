package eventsource

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/topology"
)

// MaxParked limits the number of parked keys per partition, because each parked key uses some memory. The default is
// 100,000. A partition that would exceed the limit stops, without losing data, until you deploy a fix or raise the
// limit.
//
// The number of parked messages per key is unlimited, so a single busy key can't stop a partition.
func MaxParked(keys int) Option {
	return func(d *definition) {
		d.maxParked = keys
		if keys < 1 {
			d.mistake("MaxParked is %d: use at least 1", keys)
		}
	}
}

// parking is the part of an [agent] that tracks parked keys.
//
// Suppose that the handler for a payment's outcome fails. Skipping the message would lose money, and stopping the
// task would block all other keys. So the message is parked: it moves to the store, and the key's later messages
// queue behind it. Clients can retry, so their commands are refused rather than queued.
//
// Handlers are deterministic, so a retry usually succeeds only after a deploy. A new task therefore retries all
// parked keys before handling its first message. Backoff times are kept only in memory, and are measured by message
// timestamps.
type parking struct {
	parked         map[string]*parkedKey
	parkedMessages int
	// retryAt is the earliest scheduled retry, and retryKey is the key it was scheduled for. round lists the keys being
	// retried now.
	retryAt  int64
	retryKey string
	round    []string
}

type parkedKey struct {
	// The key's parked messages have sequence numbers in [first, next). Discarded messages leave gaps.
	first, next int64
	messages    int
	retryAt     int64
	pause       time.Duration
	reason      string
}

var parkedBackoff = pause.Backoff{First: time.Second, Longest: time.Minute}

func parkedRowKey(key string, number int64) string {
	return entityinfo.RowKey(entityinfo.ParkedRow, key, sortable(number))
}

func (a *agent) openParking() error {
	a.parked = map[string]*parkedKey{}
	a.retryAt = never
	return a.each(entityinfo.ParkedRow, func(key, name string, row *pendingRow) {
		number, _ := strconv.ParseInt(name, 10, 64)
		if a.parked[key] == nil {
			a.parked[key] = &parkedKey{first: number, reason: row.Error}
			a.retryBy(key, 0)
		}
		a.parked[key].next = number + 1
		a.parked[key].messages++
		a.parkedMessages++
	})
}

// retryBy schedules a parked key's next retry.
func (a *agent) retryBy(key string, at int64) {
	a.parked[key].retryAt = at
	if at < a.retryAt {
		a.retryAt = at
		a.retryKey = key
	}
}

// park stores the message for a later retry. failure is the handler's error, or nil if the message is only being
// queued behind the key's earlier parked messages.
func (h *handling) park(failure error) error {
	k := h.parked[h.key]
	if err := h.message.checkCarriable(maxCommandBytes); err != nil {
		return h.fail(errors.Join(failure, err))
	}
	row := &pendingRow{Message: h.message.carriable(maxCommandBytes), Since: h.now}
	if k == nil && len(h.parked) >= h.def.maxParked && h.message.Kind != kindTimeout { // timeouts are exempt, since they are already stored
		return fmt.Errorf("%w: the partition has %d parked keys and cannot park key %q too: "+
			"deploy a fix for the errors that `leat entity parked %s` shows, or raise MaxParked; "+
			"discard requests won't be processed until then", topology.ErrTemporary, len(h.parked), h.key, h.def.name)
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

// postpone reports a parked key's failure, schedules the next retry, and returns the error message. Retry times are
// truncated to whole seconds, so that one tick can serve many keys.
func (h *handling) postpone(k *parkedKey, failure error) string {
	k.reason = shorten(h.explain(failure).Error())
	k.pause = parkedBackoff.Next(k.pause)
	h.retryBy(h.key, h.now.Add(k.pause).Truncate(time.Second).UnixMilli())
	h.ctx.Warn(h.def.name, fmt.Errorf("a key is parked, and will resume once you deploy a fix: %s", k.reason))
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

// retryParked retries at most one parked message, and reports whether it did any work.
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

// isSettled reports whether a parked message needs no decision anymore, because it is a cancelled timeout, or because
// [handling.repeat] has answered it.
func (h *handling) isSettled() (bool, error) {
	if h.message.Kind == kindTimeout {
		row, err := h.get(timeoutKey(h.key, h.message.Name))
		if isCancelled := row == nil || row.Message.ID != h.message.ID; isCancelled || err != nil {
			return isCancelled, err
		}
	}
	return h.repeat()
}

// resume retries the key's oldest parked message.
func (h *handling) resume(k *parkedKey, row *pendingRow) error {
	done, err := h.isSettled()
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

// discard handles a [Client.Discard] request, which drops a parked message or a call.
func (h *handling) discard() error {
	found, err := h.discardCall()
	rows := map[int64]*pendingRow{} // a stream may have sent the same ID more than once
	err = cmp.Or(err, h.each(entityinfo.RowKey(entityinfo.ParkedRow, h.key), func(_, name string, row *pendingRow) {
		number, _ := strconv.ParseInt(name, 10, 64)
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

// discardParked fails a parked message permanently. The failure becomes the message's outcome, so a sending saga is
// notified, and rereading the topic won't revive the message.
func (h *handling) discardParked(number int64, m *message) error {
	other, err := h.begin(h.key, m, h.now)
	if err = cmp.Or(err, h.unpark(h.key, number)); err != nil {
		return err
	}
	if done, err := other.isSettled(); done || err != nil {
		return err
	}
	r := reply{Error: refuse(codeFailed, "an operator has discarded it")}
	if !other.fromStream() { // conclude already reports commands from streams
		other.report(r.Error.err())
	}
	return other.conclude(r, nil)
}
