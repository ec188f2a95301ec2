package rollup

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/golang/snappy"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// This file converts the state of releases 5b39a483 and 656e61fb. Only package upgrade calls it, before any task starts.
//
// Those releases also stored a snapshot and a journal. The conversion loads each old snapshot into one of today's operators,
// replays the journal with today's code, and saves a new snapshot. The old release closed windows by other rules, so the replay
// takes those decisions from the old state instead of making them again.
//
// Suppose that one collector has sent its cells up to 12:02 and another up to 12:01, and that a merger has emitted 12:00. The
// collectors keep only their later cells. The merger gets the cells that are still in the repartition topic, and a report from
// each collector's converted state. It will emit 12:01 as soon as it starts, and 12:02 when the second collector gets there.
//
// Two results follow the old definitions in a window that contains old samples: its rate is its increase divided by its length,
// and a negative increase lowers its total.

// converter implements rollupinfo.Converter.
type converter struct{ config Config }

func (c converter) Config() ([]byte, error) { return json.Marshal(c.config) }

func (converter) Convert(config []byte, old rollupinfo.OldRollup, write func(rollupinfo.Store, rollupinfo.Rows) error) ([]string, error) {
	c := &conversion{oldFormat: oldFormat(old.Format), old: old, reports: map[int64]*report{}, lostRules: map[uint64]bool{}}
	if err := json.Unmarshal(config, &c.config); err != nil {
		return nil, err
	}
	stages := []struct {
		stage   rollupinfo.Stage
		tasks   int32
		convert func(oldRows, int32) (rollupinfo.Rows, error)
	}{
		{rollupinfo.Collector, old.Collectors, c.convertCollector},
		{rollupinfo.Merger, old.Mergers, c.convertMerger}, // needs the collectors' reports
	}
	for _, s := range stages {
		for partition := range s.tasks {
			store := rollupinfo.Store{Stage: s.stage, Partition: partition}
			rows, err := old.Read(store)
			if err != nil {
				return nil, err
			}
			rows, err = s.convert(oldRows(rows), partition)
			if errors.Is(err, metric.ErrEncoding) {
				return nil, rollupinfo.ErrUnconvertible
			}
			if err != nil {
				return nil, err
			}
			if err := write(store, rows); err != nil {
				return nil, err
			}
		}
	}
	if len(c.lostRules) == 0 {
		return nil, nil
	}
	return []string{fmt.Sprintf("the open intervals and the totals of %d of the old rules, which the program lacks or has changed "+
		"(release 5b39a483 stored only a hash of each rule)", len(c.lostRules))}, nil
}

// conversion is the conversion of one rollup.
type conversion struct {
	oldFormat
	old    rollupinfo.OldRollup
	config Config
	// reports has a report for each collector that has state. collected has the rules of the last such collector.
	reports   map[int64]*report
	collected oldRules
	// lostRules has the IDs of the old rules whose definitions are unknown.
	lostRules map[uint64]bool
}

// oldRules are the rules that an old store was written with.
type oldRules struct {
	list []*rule
	// ids has each rule's ID in the old format.
	ids []uint64
}

// storedRules returns the rules in a store of 656e61fb.
func storedRules(rows oldRows) (rules oldRules, err error) {
	if rows[string(rowKey(rulesRow, 0))] == nil { // the rollup has never had a rule
		return rules, nil
	}
	var saved []Rule
	if err := rows.decode(rulesRow, &saved); err != nil {
		return rules, err
	}
	for _, r := range saved {
		if len(r.Every) == 0 || slices.Min(r.Every).Milliseconds() <= 0 {
			return rules, metric.ErrEncoding
		}
		prepared := newRule(r)
		rules.list = append(rules.list, prepared)
		rules.ids = append(rules.ids, uint64(prepared.id|1))
	}
	return rules, nil
}

// recognizeRules returns the program's rules that a store of 5b39a483 has IDs for, and notes the other IDs as lost. When a
// task starts, it will treat any remaining difference from the program as an edit.
func (c *conversion) recognizeRules(stored []uint64) (rules oldRules) {
	for _, r := range c.config.Rules {
		r.As = "" // the release had none of these three
		r.RelabelInput = nil
		r.RelabelResults = nil
		prepared := newRule(r)
		if id := firstRuleID(prepared); slices.Contains(stored, id) {
			rules.list = append(rules.list, prepared)
			rules.ids = append(rules.ids, id)
		}
	}
	for _, id := range stored {
		if !slices.Contains(rules.ids, id) {
			c.lostRules[id] = true
		}
	}
	return rules
}

// newRows returns a store's rules and its snapshot as rows.
func newRows(rules oldRules, snapshot func([]byte, drain) []byte) (rollupinfo.Rows, error) {
	rows := rollupinfo.Rows{}
	whole := snapshot(nil, func(part []byte) []byte { return part })
	for part := range slices.Chunk(whole, rowBytes) {
		putRow(rows, snapshotRow, len(rows), part)
	}
	var saved []Rule
	for _, r := range rules.list {
		saved = append(saved, r.Rule)
	}
	return rows, putJSON(rows, rulesRow, saved)
}

func putRow(rows rollupinfo.Rows, kind byte, number int, plain []byte) {
	rows[string(rowKey(kind, number))] = snappy.Encode(nil, plain)
}

func putJSON(rows rollupinfo.Rows, kind byte, value any) error {
	encoded, err := json.Marshal(value)
	if err != nil {
		return err
	}
	putRow(rows, kind, 0, encoded)
	return nil
}

// oldRows are the rows of an old store. Their keys are like today's.
type oldRows rollupinfo.Rows

// concat returns the contents of all rows of one kind.
func (rows oldRows) concat(kind byte) (data []byte, err error) {
	next := 0
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if key == "" || key[0] != kind {
			continue
		}
		if key != string(rowKey(kind, next)) {
			return nil, metric.ErrEncoding
		}
		plain, err := decompress(nil, rows[key])
		if err != nil {
			return nil, err
		}
		data = append(data, plain...)
		next++
	}
	return data, nil
}

// each passes a decoder of all rows of one kind to read, which must consume them.
func (rows oldRows) each(kind byte, read func(*metric.Decoder) error) error {
	data, err := rows.concat(kind)
	if err != nil {
		return err
	}
	d := metric.NewDecoder(data)
	if err := read(d); err != nil {
		return err
	}
	return d.End()
}

// decode decodes a row with compressed JSON.
func (rows oldRows) decode(kind byte, value any) error {
	data, err := rows.concat(kind)
	if err != nil {
		return err
	}
	return decodeOldJSON(data, value)
}

// decodeFirstHead decodes the head of 5b39a483, which isn't compressed.
func (rows oldRows) decodeFirstHead(head any) error {
	return decodeOldJSON(rows[string(rowKey(headRow, 0))], head)
}

func decodeOldJSON(data []byte, value any) error {
	if err := json.Unmarshal(data, value); err != nil {
		return fmt.Errorf("%w: %w", metric.ErrEncoding, err)
	}
	return nil
}
