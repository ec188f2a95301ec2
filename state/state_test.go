package state

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestSpecValidate(t *testing.T) {
	window := Spec{Name: "w", Kind: Window, WindowSize: time.Second, Retention: time.Minute}
	for _, c := range []struct {
		name  string
		spec  Spec
		wants []string // nil: valid
	}{
		{"key-value", Spec{Name: "route-stats_1.x"}, nil},
		{"window", window, nil},
		{"no name", Spec{}, []string{"no name"}},
		{"dots", Spec{Name: ".."}, []string{"not allowed"}},
		{"long", Spec{Name: strings.Repeat("n", 161)}, []string{"161 bytes"}},
		{"slash", Spec{Name: "a/b"}, []string{`byte 1 of the name is '/'`}},
		{"retention on key-value", Spec{Name: "s", Retention: time.Second}, []string{"key-value store with"}},
		{"several", Spec{Name: "a b", Kind: Window}, []string{"byte 1", "window size is 0s"}},
		{"short retention", Spec{Name: "s", Kind: Window, WindowSize: time.Hour, Retention: time.Second}, []string{"retention is 1s"}},
		{"session", Spec{Name: "s", Kind: Session, Retention: time.Second}, nil},
		{"session window", Spec{Name: "s", Kind: Session, WindowSize: time.Hour}, []string{"session store with window size 1h", "retention is 0s"}},
		{"versioned", Spec{Name: "s", Kind: Versioned, Retention: time.Hour}, nil},
		{"versioned window", Spec{Name: "s", Kind: Versioned, WindowSize: time.Hour}, []string{"versioned store with window size 1h", "history reaches back 0s"}},
		{"kind", Spec{Name: "s", Kind: 9}, []string{"Kind(9): use KeyValue, Window, Session, Versioned or Events"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := c.spec.Validate()
			if c.wants == nil {
				if err != nil {
					t.Fatal(err)
				}
				return
			}
			if !errors.Is(err, ErrSpec) {
				t.Fatalf("err = %v, want ErrSpec", err)
			}
			for _, want := range c.wants {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("err = %v, want it to say %q", err, want)
				}
			}
		})
	}
}

func TestBatchKeepsEntriesInOrder(t *testing.T) {
	var b Batch
	key := []byte("k")
	b.Put(key, []byte("v"))
	key[0] = 'x' // the batch has its own copy
	b.Delete([]byte("d"))
	b.DeleteBefore([]byte("b"))
	b.Put([]byte("e"), nil)
	if b.Len() != 4 || b.Bytes() != 5 {
		t.Fatalf("len %d bytes %d", b.Len(), b.Bytes())
	}
	for i, want := range []struct {
		op         Op
		key, value string
	}{{OpPut, "k", "v"}, {OpDelete, "d", ""}, {OpDeleteBefore, "b", ""}, {OpPut, "e", ""}} {
		op, k, v := b.Entry(i)
		if op != want.op || string(k) != want.key || string(v) != want.value {
			t.Errorf("entry %d = %v %q %q", i, op, k, v)
		}
	}
	b.Reset()
	if b.Len() != 0 || b.Bytes() != 0 {
		t.Error("Reset left something")
	}
}
