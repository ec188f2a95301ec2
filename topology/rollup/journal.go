package rollup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/golang/snappy"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/metric"
)

// This file saves the state of the two operators.
//
// Other operators keep a row for each key, and write the changed rows at each commit. That is cheap if keys repeat. But a series has
// one sample in 15 seconds, and a task commits ten times a second. So each sample would write the row of its series and a row for
// each rule: several records in the changelog, which cost far more than the sample itself.
//
// Instead, an operator keeps its state in memory, and its store has a snapshot and a journal of the changes since then. A commit
// adds one row to the journal, with about four bytes for each sample. When the journal is several times as large as the snapshot, a
// new snapshot replaces both. A task starts by loading the snapshot and applying the journal, with the code that has made the
// changes but without emitting anything. All rows belong to the transaction of the task, so they always match its offsets.
//
// The rejected alternative is to take snapshots only, and to read the input again from the last one. That writes less. But the
// state would depend on the retention of the input, and a standby could not follow it.

// The first byte of a key in the store. A number follows. The rows are compressed, because the store keeps them in memory.
const (
	headRow     = 'h' // JSON with the small part of a collector's state, which is always up to date
	timesRow    = 't' // the same for a part that changes less often
	rulesRow    = 'r' // JSON with the rules of the snapshot and the journal
	snapshotRow = 's'
	journalRow  = 'j'
	labelsRow   = 'l' // see page
)

const (
	// rowBytes is far below the size that changelogs accept by default.
	rowBytes = 256 << 10
	// A snapshot is due when the journal has journalFactor times its size, and at least minJournal bytes. A row counts as rowCost
	// bytes more, so that a quiet task does not collect a great many small ones.
	journalFactor = 4
	minJournal    = 64 << 10
	rowCost       = 100
)

// journal has the rows of an operator.
type journal struct {
	store plan.Store
	// changes are the entries since the last flush. Operators append to them.
	changes []byte
	// outdated is set after a change that has no entry. The next flush then takes a snapshot.
	outdated bool

	// saved has the JSON in the rows of save.
	saved            map[byte][]byte
	snapshot, logged extent
}

// extent is the compressed size of the snapshot or of the journal.
type extent struct{ rows, bytes int }

func rowKey(kind byte, number int) []byte {
	return binary.BigEndian.AppendUint32([]byte{kind}, uint32(number))
}

// decompress returns the contents of a row. It uses the memory of buffer if that is large enough.
func decompress(buffer, row []byte) ([]byte, error) {
	plain, err := snappy.Decode(buffer[:cap(buffer)], row)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", metric.ErrEncoding, err)
	}
	return plain, nil
}

// read decodes a row of save. It leaves the value as it is if there is none.
func (j *journal) read(kind byte, value any) error {
	row, found, err := j.store.Get(nil, rowKey(kind, 0))
	if err != nil || !found {
		return err
	}
	j.saved[kind], err = decompress(nil, row)
	if err != nil {
		return err
	}
	return json.Unmarshal(j.saved[kind], value)
}

// save writes a value as JSON, unless the row has it already.
func (j *journal) save(kind byte, value any, now int64) error {
	encoded, err := json.Marshal(value)
	if err != nil || bytes.Equal(encoded, j.saved[kind]) {
		return err
	}
	j.saved[kind] = encoded
	return j.store.Put(rowKey(kind, 0), snappy.Encode(nil, encoded), now)
}

// load returns the rules, the snapshot and the entries since then. All are empty in a new store.
func (j *journal) load() (rules []*rule, snapshot, changes []byte, err error) {
	read := func(kind byte, size *extent) (data []byte, err error) {
		var plain []byte
		var invalid error
		err = j.store.Scan([]byte{kind}, []byte{kind + 1}, false, func(_, row []byte) bool {
			plain, invalid = decompress(plain, row)
			data = append(data, plain...)
			size.rows++
			size.bytes += len(row)
			return invalid == nil
		})
		return data, cmp.Or(err, invalid)
	}
	var saved []Rule
	j.saved = map[byte][]byte{}
	if err = j.read(rulesRow, &saved); err == nil {
		snapshot, err = read(snapshotRow, &j.snapshot)
	}
	if err == nil {
		changes, err = read(journalRow, &j.logged)
	}
	for _, r := range saved {
		rules = append(rules, newRule(r))
	}
	return rules, snapshot, changes, err
}

// flush writes the changes or a new snapshot. Other rules need a snapshot. now is the timestamp of the rows.
func (j *journal) flush(rules []Rule, snapshot func([]byte) []byte, now int64) error {
	if j.outdated {
		if err := j.save(rulesRow, rules, now); err != nil {
			return err
		}
	}
	changes := j.changes
	j.changes = j.changes[:0]
	if !j.outdated && j.logged.bytes+j.logged.rows*rowCost+len(changes) < max(minJournal, journalFactor*j.snapshot.bytes) {
		return j.extend(journalRow, &j.logged, changes, now)
	}
	former, formerLog := j.snapshot, j.logged
	j.snapshot = extent{}
	j.logged = extent{}
	j.outdated = false
	j.changes = nil
	err := j.extend(snapshotRow, &j.snapshot, snapshot(make([]byte, 0, former.bytes)), now)
	for row := j.snapshot.rows; row < former.rows && err == nil; row++ {
		err = j.store.Delete(rowKey(snapshotRow, row), now)
	}
	for row := 0; row < formerLog.rows && err == nil; row++ {
		err = j.store.Delete(rowKey(journalRow, row), now)
	}
	return err
}

// extend appends data to the snapshot or to the journal.
func (j *journal) extend(kind byte, size *extent, data []byte, now int64) error {
	var row []byte
	for plain := range slices.Chunk(data, rowBytes) {
		row = snappy.Encode(row[:cap(row)], plain)
		if err := j.store.Put(rowKey(kind, size.rows), row, now); err != nil {
			return err
		}
		size.rows++
		size.bytes += len(row)
	}
	return nil
}
