package handler

import (
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// workers is a pool of at most limit goroutines. The goroutines exit when there is no work, so the pool needs no
// Close method. The queue has no limit of its own, because each connection limits its in-flight requests.
type workers struct {
	limit  int
	start  func(func()) // default: the go statement
	logger zerolog.Logger

	mu      sync.Mutex
	queue   []job
	running int
}

// job is a function that answers a request.
type job struct {
	call    func()
	respond wire.Responder
}

// submit queues f without blocking. f must eventually call respond. If f panics, the request's connection is closed
// and the node keeps running.
func (w *workers) submit(respond wire.Responder, f func()) {
	w.mu.Lock()
	w.queue = append(w.queue, job{f, respond})
	start := w.running < w.limit
	if start {
		w.running++
	}
	w.mu.Unlock()
	switch {
	case !start:
	case w.start != nil:
		w.start(w.run)
	default:
		go w.run()
	}
}

func (w *workers) run() {
	for {
		w.mu.Lock()
		if len(w.queue) == 0 {
			w.queue = nil
			w.running--
			w.mu.Unlock()
			return
		}
		next := w.queue[0]
		w.queue[0] = job{}
		w.queue = w.queue[1:]
		w.mu.Unlock()
		w.do(next)
	}
}

func (w *workers) do(j job) {
	defer func() {
		if v := recover(); v != nil {
			w.logger.Error().Str("panic", fmt.Sprint(v)).Bytes("stack", debug.Stack()).
				Msg("handler panicked, closing the connection: please report this")
			j.respond(wire.Response{Close: true})
		}
	}()
	j.call()
}
