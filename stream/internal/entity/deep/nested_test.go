package deep_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/internal/entity/deep"
)

func TestCompareTakesLinearMemory(t *testing.T) {
	const levels = 9000
	nest := func(innermost ...any) (value any) {
		value = innermost
		for range levels {
			value = []any{value}
		}
		return value
	}
	shared := []any{1}
	original, duplicate := nest(shared, shared), nest([]any{1}, []any{1})

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	difference := deep.Compare(original, duplicate)
	runtime.ReadMemStats(&after)

	if perLevel := (after.TotalAlloc - before.TotalAlloc) / levels; perLevel > 2000 {
		t.Errorf("the comparison allocates %d bytes for each level", perLevel)
	}
	if difference == nil || *difference != (deep.Difference{Field: strings.Repeat("[]", levels+1), Kind: deep.Sharing}) {
		t.Errorf("the difference is %.100v", difference)
	}
}
