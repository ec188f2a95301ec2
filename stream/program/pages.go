package program

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// Serve is like [Go], for a function that adds pages to Running.Mux. It can take its time, for example to connect to a database.
// Until it calls [Running.PagesAdded] or returns, the program is not ready, and answers requests for pages that it does not have yet
// with status 503. So a load balancer sends it no requests, and no client takes a 404 for "this order does not exist".
//
// When the program is told to stop, it closes its port. The app and the parts continue until the open requests have their answers, for
// at most 30 seconds. The request contexts of WebSockets and server-sent events end at once, so that their handlers can
// close them cleanly.
func Serve(f func(ctx context.Context, r *Running) error) Part { return Part{run: f, adds: addsPages} }

// PagesAdded says that the function of [Serve] has added all its pages. It has no effect in other parts, or if it is called again.
func (r *Running) PagesAdded() {
	if r.pagesAdded != nil {
		r.pagesAdded()
	}
}

// adding says whether a part adds pages.
type adding int

const (
	addsNoPages adding = iota
	mayAddPages        // a part of Go
	addsPages          // a part of Serve
)

// pagesGrace is the time after the start of the app in which a part of Go may still add pages. Unlike a part of Serve, it does not
// say when it is done.
const pagesGrace = 5 * time.Second

var errAddingPages = errors.New("the program is starting: a part of program.Serve has not called PagesAdded yet")

// pending tells whether a program may still get more pages.
type pending struct {
	// serving counts the parts of Serve that have not added their pages, and going the parts of Go that have not returned.
	serving, going atomic.Int32
	// readySince is when the app was ready for the first time, in nanoseconds since the Unix epoch, or 0.
	readySince atomic.Int64
}

// expect counts parts. Call it before the pages are served.
func (p *pending) expect(parts []Part) {
	for _, part := range parts {
		switch part.adds {
		case addsPages:
			p.serving.Add(1)
		case mayAddPages:
			p.going.Add(1)
		}
	}
}

// complete reports whether a page that is missing now will not be added.
func (p *pending) complete() bool {
	since := p.readySince.Load()
	return p.serving.Load() == 0 && (p.going.Load() == 0 || (since != 0 && time.Since(time.Unix(0, since)) > pagesGrace))
}

// runPart runs a part that pending.expect has counted.
func (r *Running) runPart(ctx context.Context, part Part) error {
	own := r
	if part.adds == addsPages {
		own = new(*r)
		own.pagesAdded = sync.OnceFunc(func() { r.pending.serving.Add(-1) })
	}
	err := part.run(ctx, own)
	if err == nil { // otherwise the program ends, and must not become ready meanwhile
		own.PagesAdded()
		if part.adds == mayAddPages {
			r.pending.going.Add(-1)
		}
	}
	return unlessInterrupted(ctx, err)
}

// checkReady returns why the program should get no requests, or nil.
func (r *Running) checkReady() error {
	if err := r.App.Ready(); err != nil || r.pending.serving.Load() == 0 {
		return err
	}
	return errAddingPages
}

// servePage answers a request with the pages of Mux.
func (r *Running) servePage(w http.ResponseWriter, request *http.Request) {
	if !r.pending.complete() {
		if _, pattern := r.Mux.Handler(request); pattern == "" {
			answerProbe(w, errors.New("the program is starting, and does not have this page yet"))
			return
		}
	}
	r.Mux.ServeHTTP(w, request)
}
