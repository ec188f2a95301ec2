package handler

import (
	"runtime/debug"
	"sync"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// workers runs functions on at most limit goroutines. They exist only while there is work, so
// workers need not be closed. The connections bound the number of requests in the queue.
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

// submit calls f soon and does not block. f must use respond. If f panics, the connection of the
// request is closed, and the node continues.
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
			w.logger.Error().Interface("panic", v).Bytes("stack", debug.Stack()).
				Msg("handler panicked, closing the connection: please report this")
			j.respond(wire.Response{Close: true})
		}
	}()
	j.call()
}
