package rows

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// The first bytes of the keys in a store with timers or queues.
const (
	entryRow    = 't'
	firedRow    = 'f'
	endsRow     = 'k'
	linkRow     = 'n'
	sequenceRow = 's'
)

// waitingRow returns today's row for a waiting record, or nil if the record has left.
func (c *Converter) waitingRow(old []byte) ([]byte, error) {
	hasStamp := c.store.Layout != FirstCalls && c.store.Layout != FirstQueues
	switch {
	case old == nil:
		return nil, nil
	case len(old) < 4*numberSize:
		return nil, ErrLayout
	case numberAt(old, 0) != 0 && c.task.hasCompleted(numberAt(old, 0)):
		return nil, nil
	case hasStamp:
		return old[2*numberSize:], nil
	}
	streamTime := numberAt(old, 1)
	timestamp := numberAt(old, 3)
	row := append(appendNumbers(nil, numberAt(old, 2), plan.NoTime, timestamp), old[4*numberSize:]...)
	row = appendField(row, []byte(plan.HeaderTime))
	return appendField(row, plan.AppendStamp(nil, &plan.Stamp{Turn: plan.Turn{Time: streamTime}}, timestamp)), nil
}

// appendField appends a key, a value or a part of a header that isn't null.
func appendField(dst, field []byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(dst, 1), uint32(len(field))), field...)
}

// recordKey returns the key in today's row for a waiting record. ok is false if it has none.
func recordKey(row []byte) (key []byte, ok bool) {
	const keyAt = 3*numberSize + 1 + 4
	if len(row) < keyAt || row[3*numberSize] == 0 {
		return nil, false
	}
	size := int64(binary.BigEndian.Uint32(row[keyAt-4:]))
	if size > int64(len(row)-keyAt) {
		return nil, false
	}
	return row[keyAt:][:size], true
}

func (c *Converter) addWaiting(r Row) (err error) {
	r.Value, err = c.waitingRow(r.Value)
	if err != nil {
		return err
	}
	return c.write(r)
}

func (c *Converter) addScheduled(r Row) error {
	switch {
	case len(r.Key) == 0:
		return ErrLayout
	case r.Key[0] == entryRow && c.store.Layout == Scheduled:
		return c.addWaiting(r)
	case r.Key[0] != firedRow:
		return c.write(r)
	case len(r.Key) < 1+numberSize:
		return ErrLayout
	case numberAt(r.Key[1:], 0) >= c.task.Commits: // the key has the number of earlier commits
		c.keep(r.Key, r.Value)
	}
	return nil
}

func (c *Converter) addQueued(r Row) error {
	row, err := c.waitingRow(r.Value)
	if err != nil || len(r.Key) != numberSize {
		return ErrLayout
	}
	c.keep(r.Key, row)
	return nil
}

// finishQueues writes the waiting records as entries, and links those of each key.
func (c *Converter) finishQueues() error {
	type queue struct{ first, last int64 }
	queues := map[string]queue{}
	var rows []Row
	add := func(prefix []byte, key, value []byte) {
		rows = append(rows, Row{Key: append(prefix, key...), Value: value})
	}
	var next int64
	for _, oldKey := range slices.Sorted(maps.Keys(c.live)) {
		number := numberAt([]byte(oldKey), 0)
		key, ok := recordKey(c.live[oldKey])
		if !ok {
			return ErrLayout
		}
		add(appendNumbers([]byte{entryRow}, number), key, c.live[oldKey])
		q, hasEarlier := queues[string(key)]
		if hasEarlier {
			add(appendNumbers([]byte{linkRow}, q.last), key, appendNumbers(nil, number))
		} else {
			q.first = number
		}
		q.last = number
		queues[string(key)] = q
		next = number + 1
	}
	for _, key := range slices.Sorted(maps.Keys(queues)) {
		add([]byte{endsRow}, []byte(key), appendNumbers(nil, queues[key].first, queues[key].last))
	}
	add([]byte{sequenceRow}, nil, appendNumbers(nil, next))
	for _, r := range rows {
		if err := c.write(r); err != nil {
			return err
		}
	}
	return nil
}
