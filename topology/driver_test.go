package topology_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/testenv/baretask"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
)

// driver runs a plan with one partition for each topic. It processes records at once and returns
// the output as text.
type driver struct {
	t     testing.TB
	plan  *plan.Physical
	tasks []*fakeTask
	// cacheBytes is the cache of each task after the next restart.
	cacheBytes        int
	output            []string
	letters           []plan.Record
	dropped           []string
	offset            int64
	wallTime          int64
	proven, available int64 // see plan.Clock
	// These fields back the plan.Context methods.
	interrupted, isolating bool
	attempts, rowLimit     int
	warnings, lost         []string
}

// fakeTask is the plan.Context of one sub-topology.
type fakeTask struct {
	baretask.Context
	d          *driver
	part       *plan.SubTopology
	processor  plan.Processor
	stores     map[string]*fakeStore
	streamTime int64
	committed  int64 // stream time at the last commit
	commits    int64
	internal   []internalRecord
	changed    bool
	scheduled  int64
}

func (f *fakeTask) Global(topic string) state.Reader { panic("no global table of " + topic) }

type internalRecord struct {
	topic  string
	record plan.Record
}

func newDriver(t testing.TB, top *topology.Topology) *driver {
	t.Helper()
	p := content(t, top)
	d := &driver{t: t, plan: p, cacheBytes: 1 << 20}
	for i := range p.SubTopologies {
		task := &fakeTask{d: d, part: &p.SubTopologies[i], stores: map[string]*fakeStore{}}
		for _, spec := range task.part.Stores {
			task.stores[spec.Name] = newFakeStore()
		}
		task.committed = -1
		d.tasks = append(d.tasks, task)
	}
	d.restart()
	return d
}

// content builds a topology and returns the content of its plan.
func content(t testing.TB, top *topology.Topology) *plan.Physical {
	t.Helper()
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return plan.Open(p)
}

// restart creates new processors over the same stores, with the stream time of the last commit.
func (d *driver) restart() {
	d.t.Helper()
	for _, task := range d.tasks {
		task.streamTime = task.committed
		var err error
		task.processor, err = task.part.New(task)
		if err != nil {
			d.t.Fatal(err)
		}
	}
}

func rec(key, value string, timestamp int64) plan.Record {
	return plan.Record{Key: []byte(key), Value: []byte(value), Timestamp: timestamp}
}

// send processes records of a topic, and the records that they cause in internal topics.
func (d *driver) send(topic string, records ...plan.Record) {
	d.t.Helper()
	if err := d.try(topic, records...); err != nil {
		d.t.Fatal(err)
	}
}

func (d *driver) try(topic string, records ...plan.Record) error {
	for i := range records {
		records[i].Offset = d.offset
		d.offset++
	}
	for _, task := range d.tasks {
		for i, source := range task.part.Sources {
			if source.Name != topic {
				continue
			}
			observe(task.processor, task.part.Operators)
			for left := records; len(left) > 0; {
				n, err := task.processor.Process(i, left)
				if err != nil {
					return err
				}
				left = left[n:]
				d.proven = d.wallTime // all records so far are processed
				if err := task.processor.Punctuate(); err != nil {
					return err
				}
			}
		}
	}
	return d.settle()
}

// settle processes the records of internal topics.
func (d *driver) settle() error {
	for _, task := range d.tasks {
		moved := task.internal
		task.internal = nil
		for _, m := range moved {
			if err := d.try(m.topic, m.record); err != nil {
				return err
			}
		}
	}
	return nil
}

// commit flushes every task and stores its stream time.
func (d *driver) commit() {
	d.t.Helper()
	d.proven = d.wallTime
	for _, task := range d.tasks {
		if err := task.processor.Flush(); err != nil {
			d.t.Fatal(err)
		}
		if err := d.settle(); err != nil {
			d.t.Fatal(err)
		}
		task.committed = task.streamTime
		task.commits++
	}
}

// expect compares the output and the dropped records since the last call.
func (d *driver) expect(want ...string) {
	d.t.Helper()
	got := append(d.output, d.dropped...)
	d.output = nil
	d.dropped = nil
	if !slices.Equal(got, want) {
		d.t.Errorf("got\n\t%s\nwant\n\t%s", strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

func (f *fakeTask) Task() plan.TaskID { return plan.TaskID{SubTopology: f.part.ID} }

func (f *fakeTask) TopicName(source int) string { return f.part.Sources[source].FullName("app") }

func (f *fakeTask) Store(name string) plan.Store {
	s, ok := f.stores[name]
	if !ok {
		panic("no store " + name)
	}
	return s
}

func (f *fakeTask) Emit(sink int, r *plan.Record) error {
	topic := f.part.Sinks[sink].Topic
	if topic.Internal {
		f.internal = append(f.internal, internalRecord{topic.Name, plan.Record{
			Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Timestamp: r.Timestamp, Headers: plan.CloneHeaders(r.Headers)}})
		return nil
	}
	line := fmt.Sprintf("%s: %s=%s @%d", topic.Name, text(r.Key), text(r.Value), r.Timestamp)
	for _, h := range r.Headers {
		line += fmt.Sprintf(" %s=%s", h.Key, h.Value)
	}
	f.d.output = append(f.d.output, line)
	if f.part.Sinks[sink].DeadLetter {
		f.d.letters = append(f.d.letters, plan.Record{
			Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Timestamp: r.Timestamp, Headers: slices.Clone(r.Headers)})
	}
	return nil
}

func (f *fakeTask) App() string       { return "app" }
func (f *fakeTask) Tasks() int32      { return 1 }
func (f *fakeTask) StreamTime() int64 { return f.streamTime }
func (f *fakeTask) Commits() int64    { return f.commits }
func (f *fakeTask) WallTime() int64   { return f.d.wallTime }
func (f *fakeTask) Clock() plan.Clock {
	return plan.Clock{Proven: f.d.proven, Available: f.d.available}
}
func (f *fakeTask) Changed()                                { f.changed = true }
func (f *fakeTask) CacheBytes() int                         { return f.d.cacheBytes }
func (f *fakeTask) Interrupted() bool                       { return f.d.interrupted }
func (f *fakeTask) Isolating() bool                         { return f.d.isolating }
func (f *fakeTask) Attempts(bool) int                       { return f.d.attempts }
func (f *fakeTask) RowSize(_ string, row []byte) (int, int) { return len(row), f.d.rowLimit }

func (f *fakeTask) Reads(int) bool               { return true }
func (f *fakeTask) Watermark(int) plan.Watermark { return plan.Watermark{Time: f.streamTime} }

// Advance implements plan.Context. All sources share one time, as if they were one partition.
func (f *fakeTask) Advance(r *plan.Record, eventTime int64) plan.Stamp {
	f.streamTime = max(f.streamTime, eventTime)
	return plan.Stamp{Turn: plan.Turn{Time: f.streamTime, Offset: r.Offset}}
}

func (f *fakeTask) Approach(_ *plan.Record, eventTime int64) plan.Turn {
	return plan.Turn{Time: max(f.streamTime, eventTime)}
}

// These methods implement plan.Context, which operators need in order to pause their work for a commit.
func (f *fakeTask) Calling(int64)    {}
func (f *fakeTask) Start(plan.Call)  { panic("the driver runs no calls") }
func (f *fakeTask) Block(bool)       {}
func (f *fakeTask) AwaitClock(int64) {}
func (f *fakeTask) WakeAt(int64)     {}

func (f *fakeTask) Passed(int64)      {}
func (f *fakeTask) Latest() plan.Turn { return plan.Turn{Time: plan.NoTime} }

func (f *fakeTask) Marks(n int) []int64 { return slices.Repeat([]int64{f.streamTime}, n) }

func (f *fakeTask) Warn(operator string, err error) {
	f.d.warnings = append(f.d.warnings, operator+": "+err.Error())
}

func (f *fakeTask) Lost(source int, first, last int64, err error) {
	f.d.lost = append(f.d.lost, fmt.Sprintf("%s %d to %d: %v", f.TopicName(source), first, last, err))
}

func (f *fakeTask) Dropped(operator string, reason plan.DropReason, err error) {
	if reason == plan.DropUnmatched && err == nil {
		return // the results of an inner join show which records it has left out
	}
	line := fmt.Sprintf("dropped by %s: %s", operator, reason)
	if err != nil && reason != plan.DropLate && reason != plan.DropClosed {
		line += ": " + err.Error()
	}
	f.d.dropped = append(f.d.dropped, line)
}

// text formats b for comparison. A trailing 8-byte integer is shown as #N.
func text(b []byte) string {
	if b == nil {
		return "null"
	}
	if len(b) >= 8 && b[len(b)-8] == 0 {
		return fmt.Sprintf("%s#%d", b[:len(b)-8], binary.BigEndian.Uint64(b[len(b)-8:]))
	}
	return string(b)
}

// fakeStore is an ordered store that counts its calls.
type fakeStore struct {
	keys          []string
	values        map[string][]byte
	gets, puts    int
	deletes, cuts int
	scans, bytes  int
	// scanned is the size of all values that scans have visited.
	scanned int
}

func newFakeStore() *fakeStore { return &fakeStore{values: map[string][]byte{}} }

func (s *fakeStore) Get(dst, key []byte) ([]byte, bool, error) {
	s.gets++
	v, found := s.values[string(key)]
	return append(dst, v...), found, nil
}

func (s *fakeStore) Put(key, value []byte, _ int64) error {
	s.puts++
	s.bytes += len(key) + len(value)
	if _, found := s.values[string(key)]; !found {
		i, _ := slices.BinarySearch(s.keys, string(key))
		s.keys = slices.Insert(s.keys, i, string(key))
	}
	s.values[string(key)] = bytes.Clone(value)
	return nil
}

func (s *fakeStore) Delete(key []byte, _ int64) error {
	s.deletes++
	s.bytes += len(key)
	delete(s.values, string(key))
	if i, found := slices.BinarySearch(s.keys, string(key)); found {
		s.keys = slices.Delete(s.keys, i, i+1)
	}
	return nil
}

func (s *fakeStore) DeleteBefore(bound []byte) error {
	s.cuts++
	i := sort.SearchStrings(s.keys, string(bound))
	for _, key := range s.keys[:i] {
		delete(s.values, key)
	}
	s.keys = slices.Delete(s.keys, 0, i)
	return nil
}

func (s *fakeStore) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	s.scans++
	first, last := sort.SearchStrings(s.keys, string(from)), len(s.keys)
	if to != nil {
		last = sort.SearchStrings(s.keys, string(to))
	}
	for n := range last - first {
		key := s.keys[first+n]
		if reverse {
			key = s.keys[last-1-n]
		}
		s.scanned += len(s.values[key])
		if !fn([]byte(key), s.values[key]) {
			break
		}
	}
	return nil
}

// rows returns the keys of the store without the clock row of window stores.
func (s *fakeStore) rows() []string {
	var rows []string
	for _, key := range s.keys {
		if key[0] == 0xff {
			continue
		}
		if start, k, ok := statekey.SplitWindowKey([]byte(key)); ok && key[0] == 0 {
			key = fmt.Sprintf("%d/%s", start, k)
		}
		rows = append(rows, key)
	}
	return rows
}
