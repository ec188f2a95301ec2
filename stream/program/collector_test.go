package program_test

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
)

func TestAProgramTunesTheCollector(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	tunes := false
	_, err := run(t, "", countStdin(), nil, program.Configure(func(c *stream.Config) { tunes = c.TuneGC }))
	if err != nil || !tunes {
		t.Errorf("TuneGC is %v, and the error is %v", tunes, err)
	}
}
