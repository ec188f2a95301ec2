package generate

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestSlowRowPrograms(t *testing.T) { checkSeeds(t, WithSlowRows, slow.Rounds[uint64](10, 60)) }
