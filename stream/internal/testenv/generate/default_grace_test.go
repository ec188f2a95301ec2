package generate

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestDefaultGracePrograms(t *testing.T) {
	checkSeeds(t, WithDefaultGraces, slow.Rounds[uint64](5, 30))
}
