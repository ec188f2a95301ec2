package generate

import (
	"fmt"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestUpstreamPrograms(t *testing.T) {
	from, to := uint64(0), slow.Rounds[uint64](6, 500)
	if n, _ := fmt.Sscanf(*seeds, "%d-%d", &from, &to); n == 1 { // a single seed, or none, is no error
		to = from + 1
	}
	for seed := from; seed < to; seed++ {
		c := WithUpstream(seed)
		if err := c.Check(); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
