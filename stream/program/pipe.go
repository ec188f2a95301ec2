package program

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/pause"
)

const (
	pipeSampleInterval = 100 * time.Millisecond
	// liveSamples is how many consecutive checks must find a read blocked before the pipe counts as live. See [inputPipe].
	liveSamples = 10
	// noticeSamples is how many samples to take before logging why no table has been printed yet.
	noticeSamples = 300
)

// inputPipe wraps a standard input that isn't a terminal. It distinguishes `tail -f log | program`, which should
// print every table update, from `cat log | program`, which should print only the final rows. A pipe counts as live,
// like the first one, if reads block.
type inputPipe struct {
	in             io.Reader
	waiting, ended atomic.Bool
}

func (p *inputPipe) Read(buffer []byte) (int, error) {
	p.waiting.Store(true)
	defer p.waiting.Store(false)
	n, err := p.in.Read(buffer)
	p.ended.Store(err != nil)
	return n, err
}

// awaitLive reports whether the pipe turns out to be live, before the input or ctx ends.
func (p *inputPipe) awaitLive(ctx context.Context, log zerolog.Logger) bool {
	waited := 0
	for sample := 1; pause.For(ctx, pipeSampleInterval) && !p.ended.Load(); sample++ {
		waited++
		if !p.waiting.Load() {
			waited = 0
		}
		if waited == liveSamples {
			return true
		}
		if sample == noticeSamples {
			log.Warn().Msg("still reading; tables will be printed when the input ends or slows down")
		}
	}
	return false
}
