package query

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
)

// stored is a row of a window or session store.
type stored struct {
	start, end int64
	key        string
}

func (s stored) raw(kind state.Kind) []byte {
	switch kind {
	case state.Window:
		return statekey.WindowKey(nil, s.start, []byte(s.key))
	case state.Session:
		return statekey.SessionKey(nil, s.start, s.end, []byte(s.key))
	case state.Versioned:
		return statekey.VersionKey(nil, []byte(s.key), s.start)
	}
	return []byte(s.key)
}

// Paging must return the same rows as filtering a full scan, for any page size and in either direction.
func TestPagesAgainstAllRows(t *testing.T) {
	backend := memory.New()
	opened := 0
	rapid.Check(t, func(t *rapid.T) {
		kind := rapid.SampledFrom([]state.Kind{state.KeyValue, state.Window, state.Session, state.Versioned}).Draw(t, "kind")
		spec := map[state.Kind]state.Spec{
			state.KeyValue:  {Name: "s"},
			state.Window:    {Name: "s", Kind: kind, WindowSize: time.Second, Retention: time.Hour},
			state.Session:   {Name: "s", Kind: kind, Retention: time.Hour},
			state.Versioned: {Name: "s", Kind: kind, Retention: time.Hour},
		}[kind]
		opened++
		engine, err := backend.Open(context.Background(), fmt.Sprintf("0_%d", opened), spec)
		if err != nil {
			t.Fatal(err)
		}
		keys := rapid.SampledFrom([]string{"", "a", "ab", "b", "c", "\xff"})
		var batch state.Batch
		var rows [][]byte
		spread := rapid.Int64Range(1, 4).Draw(t, "times")
		// Many rows of other keys in a window make a fetch of one key look for the next.
		crowd := rapid.SampledFrom([]int{0, 200}).Draw(t, "crowd")
		for i := range crowd {
			rows = append(rows, stored{1, 1, fmt.Sprintf("a%03d", i)}.raw(kind))
		}
		for range rapid.IntRange(0, 60).Draw(t, "rows") {
			s := stored{start: rapid.Int64Range(0, spread).Draw(t, "start"), key: keys.Draw(t, "key")}
			s.end = s.start + rapid.Int64Range(0, 2).Draw(t, "length")
			rows = append(rows, s.raw(kind))
		}
		for _, key := range rows {
			batch.Put(key, key)
		}
		if err := engine.Apply(&batch); err != nil {
			t.Fatal(err)
		}
		req := Request{LatestStart: rapid.Int64Range(0, spread+2).Draw(t, "latest start"), Reverse: rapid.Bool().Draw(t, "reverse"), Limit: rapid.IntRange(1, 5).Draw(t, "limit")}
		if kind != state.KeyValue && kind != state.Versioned && rapid.Bool().Draw(t, "one key") {
			req.OneKey = true
			req.Key = []byte(keys.Draw(t, "of key"))
		}
		if rapid.Bool().Draw(t, "bounded") {
			req.From = stored{start: 1, end: 1}.raw(kind)
			req.To = stored{start: spread, end: spread, key: "b"}.raw(kind)
		}
		var want []string
		slices.SortFunc(rows, bytes.Compare)
		for _, key := range slices.CompactFunc(rows, bytes.Equal) {
			inRange := (req.From == nil || bytes.Compare(key, req.From) >= 0) &&
				(req.To == nil || bytes.Compare(key, req.To) < 0)
			if req.wants(kind, key) && inRange {
				want = append(want, string(key))
			}
		}
		if req.Reverse {
			slices.Reverse(want)
		}
		var got []string
		for more := true; more; {
			p, err := readPage(engine, kind, req)
			if err != nil {
				t.Fatal(err)
			}
			if len(p.Rows) > req.Limit {
				t.Fatalf("%d rows in a page of %d", len(p.Rows), req.Limit)
			}
			for _, r := range p.Rows {
				if !bytes.Equal(r.Key, r.Value) {
					t.Fatalf("the row of %q has %q", r.Key, r.Value)
				}
				got = append(got, string(r.Key))
			}
			more = p.More
			if req.Reverse {
				req.To = p.Next
			} else {
				req.From = p.Next
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got  %q\nwant %q", got, want)
		}
	})
}
