package rows

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// The recordings in package systemtest/releases have real rows of every layout. They were all written with transactions.

// convert returns the rows that a store has after its conversion, without those of its index.
func convert(s Store, task Task, old ...Row) (map[string][]byte, error) {
	rows := map[string][]byte{}
	c := New(s, task, func(r Row) error {
		delete(rows, string(r.Key))
		if r.Value != nil && !r.InIndex {
			rows[string(r.Key)] = bytes.Clone(r.Value)
		}
		return nil
	})
	for _, r := range old {
		if err := c.Add(r); err != nil {
			return nil, err
		}
	}
	return rows, c.Finish()
}

// Without transactions, a process may have been killed between writing its rows and its offsets.
func TestRowsOfAnIncompleteCommit(t *testing.T) {
	const fifthCommit = -6
	clockKey := statekey.WindowKey(nil, -1, nil)
	seenKey := statekey.WindowKey(nil, 0, []byte("k"))
	clockAt := func(time int64) []byte { return statekey.ClockRow{Actual: time, Closed: time, Cutoff: -1}.Encode() }
	tests := []struct {
		layout                 Layout
		old                    Row
		key                    []byte
		complete, notCompleted []byte
	}{
		{Clocked, Row{Key: clockKey, Value: appendNumbers(nil, 90, fifthCommit, 80)}, clockKey, clockAt(90), clockAt(80)},
		{Distinct, Row{Key: seenKey, Value: appendNumbers(nil, 7, fifthCommit)}, seenKey, appendNumbers(nil, 7), nil},
		{Calls, Row{Key: []byte("1"), Value: appendNumbers(nil, fifthCommit, 1, 2, 3, 4)}, []byte("1"), nil, appendNumbers(nil, 2, 3, 4)},
		{
			Suppressed, Row{Key: []byte("\x01k"), Value: append(appendNumbers(append(appendNumbers(nil, 9, 8), 2), fifthCommit), 'v')},
			[]byte("\x00k"), nil, append(appendNumbers(nil, 9, 8), 0, 'v'),
		},
	}
	for _, test := range tests {
		for commits, want := range map[int64][]byte{5: test.complete, 4: test.notCompleted} {
			got, err := convert(Store{Layout: test.layout, Kind: state.Window}, Task{Commits: commits}, test.old)
			if err != nil || !bytes.Equal(got[string(test.key)], want) {
				t.Errorf("%s after %d commits: got %x, %v, want %x", test.layout, commits, got, err, want)
			}
		}
	}

	fired := Row{Key: appendNumbers([]byte{firedRow}, 4, 100), Value: []byte("v")}
	if got, err := convert(Store{Layout: Timers}, Task{Commits: 5}, fired); err != nil || len(got) > 0 {
		t.Errorf("a fired timer has become %x, %v", got, err)
	}
	if _, err := convert(Store{Layout: Timers}, Task{Commits: 4}, fired); !errors.Is(err, ErrUncommitted) {
		t.Errorf("got %v, want ErrUncommitted", err)
	}
}

// The slices that cover any start must add up to the count of the records in that sliding window.
func TestSlicesOfSlidingWindows(t *testing.T) {
	const size = 10
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var times []int64
		for range 1 + random.IntN(12) {
			times = append(times, size+random.Int64N(60))
		}
		within := func(start int64) []int64 {
			return slices.DeleteFunc(slices.Clone(times), func(time int64) bool { return time < start || time > start+size })
		}
		var old []Row
		for _, time := range times {
			for _, start := range []int64{time - size, time + 1} {
				if records := within(start); len(records) > 0 {
					old = append(old, Row{Key: statekey.WindowKey(nil, start, []byte("k")), Value: appendNumbers(nil, slices.Max(records), int64(len(records)))})
				}
			}
		}
		windows := &plan.Windows{Kind: plan.SlidingWindows, SizeMS: size}
		rows, err := convert(Store{Layout: Sliced, Kind: state.Window, Windows: windows}, Task{}, old...)
		if err != nil {
			t.Fatal(err)
		}
		got, want := map[int64]int64{}, map[int64]int64{}
		for key, row := range rows {
			first, last, _, _ := slicing.SplitKey([]byte(key))
			for start := first; start <= last; start++ {
				got[start] += numberAt(row, 1)
			}
		}
		for start := range int64(100) {
			if n := len(within(start)); n > 0 {
				want[start] = int64(n)
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("records at %v: got %v, want %v", times, got, want)
		}
	}
}

func TestQueuesLinkTheRecordsOfAKey(t *testing.T) {
	waiting := func(number int64, key string) Row {
		return Row{Key: appendNumbers(nil, number), Value: append(appendField(appendNumbers(nil, 0, 1, 2, 3), []byte(key)), 0)}
	}
	got, err := convert(Store{Layout: FirstQueues}, Task{}, waiting(1, "a"), waiting(2, "b"), waiting(3, "a"), waiting(4, "a"), Row{Key: appendNumbers(nil, 3)})
	maps.DeleteFunc(got, func(key string, _ []byte) bool { return key[0] == entryRow })
	want := map[string][]byte{
		"ka": appendNumbers(nil, 1, 4), "kb": appendNumbers(nil, 2, 2), "s": appendNumbers(nil, 5),
		string(appendNumbers([]byte{linkRow}, 1)) + "a": appendNumbers(nil, 4),
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %x, %v, want %x", got, err, want)
	}
}

func FuzzRows(f *testing.F) {
	layouts := []Layout{Clocked, Sliced, Distinct, Suppressed, Calls, FirstCalls, FirstQueues, Timers, Scheduled}
	for i := range layouts {
		f.Add(uint8(i), appendNumbers(nil, 1), appendNumbers(nil, 0, 1, 2, 3, 4))
		f.Add(uint8(i), []byte{}, []byte{})
	}
	f.Fuzz(func(t *testing.T, layout uint8, key, value []byte) {
		s := Store{Layout: layouts[int(layout)%len(layouts)], Kind: state.Window, Windows: &plan.Windows{Kind: plan.SlidingWindows, SizeMS: 10}}
		_, err := convert(s, Task{}, Row{Key: key, Value: value})
		if err != nil && !errors.Is(err, ErrLayout) && !errors.Is(err, ErrUncommitted) {
			t.Errorf("unexpected error: %v", err)
		}
	})
}
