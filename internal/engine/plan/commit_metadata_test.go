package plan_test

import (
	"math"
	"testing"

	"github.com/leatlog/leat/internal/engine/plan"
)

func TestCommitMetadata(t *testing.T) {
	for _, id := range [][16]byte{{}, {1}, {255, 254, 253, 15: 1}} {
		for _, streamTime := range []int64{-1, 0, 1234, math.MaxInt64} {
			n := plan.CommitMetadata{StreamTime: streamTime, OrderLag: streamTime % 7, Tie: [3]int64{1, 0, streamTime}, Commits: 7, Topic: id}
			if got := plan.ParseCommitMetadata(n.String()); got != n || !plan.IsCommitMetadata(n.String()) {
				t.Errorf("%q says %+v, want %+v", n, got, n)
			}
		}
	}
	for _, s := range []string{"", "leat", "leat2:", "leat2:x:y", "leat2:::", "metadata of another tool"} {
		if got := plan.ParseCommitMetadata(s); got != (plan.CommitMetadata{StreamTime: -1}) {
			t.Errorf("%q says %+v", s, got)
		}
	}
}
