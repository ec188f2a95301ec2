package statekey

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/state"
)

func TestWindowKeyOrdersByStartThenKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := rapid.Int64Range(0, math.MaxInt64)
		key := rapid.SliceOfN(rapid.Byte(), 0, 12)
		s1, s2 := start.Draw(t, "start1"), start.Draw(t, "start2")
		k1, k2 := key.Draw(t, "key1"), key.Draw(t, "key2")
		want := bytes.Compare(k1, k2)
		if s1 < s2 {
			want = -1
		} else if s1 > s2 {
			want = 1
		}
		if got := bytes.Compare(WindowKey(nil, s1, k1), WindowKey(nil, s2, k2)); got != want {
			t.Fatalf("compare(%d %x, %d %x) = %d, want %d", s1, k1, s2, k2, got, want)
		}
	})
}

func TestKeysRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := rapid.Int64Range(0, math.MaxInt64).Draw(t, "start")
		key := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "key")
		windowKey := WindowKey([]byte("x"), start, key)[1:]
		gotStart, gotKey, ok := SplitWindowKey(windowKey)
		if !ok || gotStart != start || !bytes.Equal(gotKey, key) {
			t.Fatalf("split = %d %x %v", gotStart, gotKey, ok)
		}
		end := rapid.Int64Range(start, math.MaxInt64).Draw(t, "end")
		session := SessionKey([]byte("x"), start, end, key)[1:]
		gotStart, gotEnd, gotKey, ok := SplitSessionKey(session)
		if !ok || gotStart != start || gotEnd != end || !bytes.Equal(gotKey, key) {
			t.Fatalf("split = %d %d %x %v", gotStart, gotEnd, gotKey, ok)
		}
		// What Kafka Streams' SessionWindowedSerializer writes.
		kafka := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(bytes.Clone(key), uint64(end)), uint64(start))
		if logged, ok := ChangelogKey(nil, state.Session, session); !ok || !bytes.Equal(logged, kafka) {
			t.Fatalf("changelog key %x of a session, want %x", logged, kafka)
		}
		if back, ok := StoreKey(nil, state.Session, kafka); !ok || !bytes.Equal(back, session) {
			t.Fatalf("store key %x of a session, want %x", back, session)
		}
		for _, kind := range []state.Kind{state.KeyValue, state.Window, state.Versioned} {
			logged, ok := ChangelogKey(nil, kind, windowKey)
			if !ok {
				t.Fatalf("%v: no changelog key", kind)
			}
			if kind == state.Window && !bytes.HasPrefix(logged, key) {
				t.Fatalf("changelog key %x does not begin with the key %x", logged, key)
			}
			back, ok := StoreKey(nil, kind, logged)
			if !ok || !bytes.Equal(back, windowKey) {
				t.Fatalf("%v: back = %x, want %x", kind, back, windowKey)
			}
		}
	})
}

func TestShortWindowKeysAreRefused(t *testing.T) {
	short := []byte("1234567")
	if _, _, ok := SplitWindowKey(short); ok {
		t.Error("SplitWindowKey took seven bytes")
	}
	if dst, ok := ChangelogKey([]byte("d"), state.Window, short); ok || string(dst) != "d" {
		t.Errorf("ChangelogKey = %q %v", dst, ok)
	}
	if dst, ok := StoreKey([]byte("d"), state.Window, short); ok || string(dst) != "d" {
		t.Errorf("StoreKey = %q %v", dst, ok)
	}
}

func TestShortSessionKeysAreRefused(t *testing.T) {
	short := []byte("123456781234567")
	if _, _, _, ok := SplitSessionKey(short); ok {
		t.Error("SplitSessionKey took fifteen bytes")
	}
	if dst, ok := ChangelogKey([]byte("d"), state.Session, short); ok || string(dst) != "d" {
		t.Errorf("ChangelogKey = %q %v", dst, ok)
	}
	if dst, ok := StoreKey([]byte("d"), state.Session, short); ok || string(dst) != "d" {
		t.Errorf("StoreKey = %q %v", dst, ok)
	}
}
