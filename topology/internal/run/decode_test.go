package run

import (
	"bytes"
	"strings"
	"testing"

	"github.com/leatlog/leat/topology/serde"
)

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
