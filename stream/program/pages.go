package program

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/security/redact"
)

// Serve calls f once to register HTTP handlers on Running.Mux. f may take its time, for example to connect to a database,
// but it must return: until then, /readyz and unregistered paths respond with status 503. That keeps load balancers away,
// and keeps clients from mistaking a 404 for "this order doesn't exist". If f returns an error, the program stops.
//
// ctx stays valid after f returns, until the program stops. To close a resource that the handlers use, write
//
//	context.AfterFunc(ctx, client.Close)
//
// instead of deferring the call. Use [Go] for long-running work, and for anything that waits for [Running.AwaitReady].
//
// If a deploy has handed the app over to another version, the program forwards requests to that version until it is
// stopped. See docs/operations/production.md.
//
// On shutdown, the program closes its port and keeps the app running for up to 30 seconds, so that requests in flight can
// finish. The request contexts of WebSockets and server-sent events are canceled immediately.
func Serve(f func(ctx context.Context, r *Running) error) Part { return Part{run: f, adds: addsPages} }

// adding describes whether a part registers HTTP handlers.
type adding int

const (
	addsNoPages adding = iota
	mayAddPages        // created by Go
	addsPages          // created by Serve
)

// pagesGrace is how long after the app becomes ready we assume that a Go part may still register handlers. Such a
// part may never return, so we can't tell when it is done.
const pagesGrace = 5 * time.Second

var errAddingPages = errors.New("the program is starting: a function passed to program.Serve has not returned yet; move any long-running work to program.Go")

// pending tracks the parts that may still register HTTP handlers.
type pending struct {
	// parts counts the parts that haven't returned yet, by whether they register handlers.
	parts [addsPages + 1]atomic.Int32
	// readySince is when the app was ready for the first time, in nanoseconds since the Unix epoch, or 0.
	readySince atomic.Int64
}

// expect marks parts as pending. Call it before serving requests.
func (p *pending) expect(parts []Part) {
	for _, part := range parts {
		p.parts[part.adds].Add(1)
	}
}

// complete reports whether all handlers are registered, so that an unknown path deserves a 404.
func (p *pending) complete() bool {
	since := p.readySince.Load()
	return p.parts[addsPages].Load() == 0 && (p.parts[mayAddPages].Load() == 0 || (since != 0 && time.Since(time.Unix(0, since)) > pagesGrace))
}

// runPart runs a part that pending.expect has counted.
func (r *Running) runPart(ctx context.Context, part Part) error {
	if err := part.run(ctx, r); err != nil {
		return r.partFailed(ctx, redact.Error(err)) // the part stays pending, so the program can't become ready while it stops
	}
	r.pending.parts[part.adds].Add(-1)
	return nil
}

// partFailed returns the error with which the program must end after a part has returned err. While a topic is lost, it
// waits, because the process may hold that topic's last copy.
func (r *Running) partFailed(ctx context.Context, err error) error {
	if ctx.Err() == nil && !errors.Is(err, errProcessed) {
		err = r.App.OutlastLoss(ctx, err)
	}
	return unlessInterrupted(ctx, err)
}

// readiness returns nil if the app is ready and the program's handlers are registered.
func (r *Running) readiness() error {
	if r.pending.parts[addsPages].Load() == 0 {
		return r.App.Ready()
	}
	return cmp.Or(r.App.Ready(), errAddingPages)
}

// servePage dispatches a request to Mux. While handlers are still being registered, unknown paths return status 503.
func (r *Running) servePage(w http.ResponseWriter, request *http.Request) {
	if !r.pending.complete() {
		if _, pattern := r.Mux.Handler(request); pattern == "" {
			askToRetry(w, request, http.StatusServiceUnavailable, "the program is starting, and does not have this page yet")
			return
		}
	}
	r.Mux.ServeHTTP(w, request)
}
