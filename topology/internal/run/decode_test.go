package run

import (
	"bytes"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"github.com/leatlog/leat/topology/serde"
)

// decodeFunc returns a function that decodes values as a source does: always into the same variable.
func decodeFunc[T any](s Serde[T], blockSize int) func([]byte) (T, error) {
	decode := eraseSerde(s).taskDecoder(blockSize)
	value := new(T)
	return func(src []byte) (T, error) {
		err := decode(AnyField(value), src)
		return *value, err
	}
}

func TestStringsThatShareABlockDoNotChange(t *testing.T) {
	decode := decodeFunc(serde.String, statefulBlock)
	var decoded []string
	for size := range 2 * statefulBlock {
		src := bytes.Repeat([]byte{'a' + byte(size%26)}, size)
		s, _ := decode(src)
		decoded = append(decoded, s)
		clear(src)
	}
	for size, s := range decoded {
		if s != strings.Repeat(string(rune('a'+size%26)), size) {
			t.Fatalf("the string of %d bytes is now %q", size, s)
		}
	}
	key := []byte("key")
	if n := testing.AllocsPerRun(1000, func() { _, _ = decode(key) }); n > 0 {
		t.Errorf("%v allocations for each string", n)
	}
}

// A cache counts only the bytes of the strings that it keeps, so they must not keep much else alive.
func TestKeptStringPinsOnlyItsBlock(t *testing.T) {
	type visit struct{ User, Page, Body string }
	var batch []byte
	for i := range 100 {
		batch = fmt.Appendf(batch, `{"User":"user-%d","Page":"/shop/items/%d","Body":"%0300d"}`+"\n", i, i, i)
	}
	fetched := weak.Make(&batch[0])

	decode := decodeFunc(serde.JSON[visit](), statefulBlock)
	var kept string
	sizes := map[weak.Pointer[byte]]int{}
	for src := range bytes.Lines(batch) {
		v, err := decode(src)
		if err != nil {
			t.Fatal(err)
		}
		if v.User == "user-50" {
			kept = v.User
		}
		for _, s := range []string{v.User, v.Page, v.Body} {
			sizes[weak.Make(unsafe.StringData(s))] = len(s)
		}
	}

	runtime.GC()
	if fetched.Value() != nil {
		t.Error("the batch is still alive")
	}
	alive := 0
	for pointer, size := range sizes {
		if pointer.Value() != nil {
			alive += size
		}
	}
	if alive < len(kept) || alive > statefulBlock {
		t.Errorf("keeping %q keeps %d bytes of strings alive, want at most %d", kept, alive, statefulBlock)
	}
	runtime.KeepAlive(kept)
}

// selfAware remembers where it was decoded.
type selfAware struct {
	Text string
	self *selfAware
}

func (s *selfAware) UnmarshalText(text []byte) error {
	*s = selfAware{Text: string(text), self: s}
	return nil
}

func TestDecodedJSONValuesAreIndependent(t *testing.T) {
	type visit struct {
		User, Page string
		Tags       []string
	}
	decode := decodeFunc(serde.JSON[visit](), statelessBlock)
	var got []visit
	for _, text := range []string{`{"User":"a","Tags":["x"]}`, `{"User":"b","Page":1}`, `{"Page":"c","Tags":["y"]}`} {
		src := []byte(text)
		v, _ := decode(src) // the second one fails
		clear(src)
		got = append(got, v)
	}
	if want := []visit{{User: "a", Tags: []string{"x"}}, {}, {Page: "c", Tags: []string{"y"}}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	src := []byte(`{"User":"ann","Page":"home"}`)
	if n := testing.AllocsPerRun(100, func() { _, _ = decode(src) }); n > 0 {
		t.Errorf("a record with two short strings takes %v allocations", n)
	}

	decodeCustom := decodeFunc(serde.JSON[struct{ V selfAware }](), statelessBlock)
	first, _ := decodeCustom([]byte(`{"V":"first"}`))
	if _, err := decodeCustom([]byte(`{"V":"second"}`)); err != nil || first.V.self.Text != "first" {
		t.Errorf("the first value has become %q, and the error is %v", first.V.self.Text, err)
	}
}
