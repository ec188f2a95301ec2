package program

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/security/httpguard"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/query"
)

// web is a program's HTTP server.
//
// It starts answering probes before the app exists. A rescale, a reset or an unreachable cluster can delay the app
// for a long time, and Kubernetes would kill a process that didn't respond.
type web struct {
	url    string
	server *http.Server // nil if the program has no port
	failed chan error
	// running holds a *Running once the app has been created. endRequests cancels all request contexts.
	running     atomic.Value
	endRequests context.CancelFunc
	// stopping is canceled when the port closes, which ends WebSockets and server-sent event streams.
	stopping   context.Context
	endStreams context.CancelFunc
	// streams counts the running stream handlers, and open counts all other running handlers.
	streams, open atomic.Int32
	// lastRequest is when the latest request arrived, in nanoseconds since the Unix epoch.
	lastRequest atomic.Int64
	// isLeaving is set once the program has been told to stop, and entrance is no longer offered to other processes.
	isLeaving atomic.Bool
	entrance  query.Entrance
	// seldom logs at most one message a minute.
	seldom zerolog.Logger
}

const (
	// requestGrace limits how long shutdown waits for requests in flight.
	requestGrace = 30 * time.Second
	// streamGrace limits how long shutdown waits for streaming handlers, which may ignore their context.
	streamGrace = time.Second
	// arrivalGrace is how long a busy program keeps its port open after it is told to stop, for requests that are already
	// on their way.
	arrivalGrace = 250 * time.Millisecond
	// requestPoll is how often a stopping program counts its open requests.
	requestPoll = 10 * time.Millisecond
)

// serve starts the HTTP server on the --http address. A batch run only has a server if the flag is set explicitly.
// tracer may be nil.
func (o *options) serve(ctx context.Context, log zerolog.Logger, tracer stream.Tracer) (*web, error) {
	w := &web{failed: make(chan error, 1)}
	batchWithoutServer := o.batch && !o.given["http"]
	if batchWithoutServer || o.http == "" || o.given["plan"] || o.given["replay"] {
		return w, nil
	}
	l, err := listen(o.http, o.given["http"])
	if err != nil {
		return nil, fmt.Errorf("--http %s: %w: choose another address, or \"\" for none", o.http, err)
	}
	w.url = "http://" + l.Addr().String()
	w.entrance = query.Entrance{Port: strconv.Itoa(l.Addr().(*net.TCPAddr).Port), Key: rand.Text()}
	w.seldom = log.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute})
	log.Info().Str("url", w.url).Msg("serving /health and /metrics")
	var handler http.Handler = w
	if tracer != nil {
		handler = traced(tracer, handler)
	}
	handler = httpguard.ProtectService(handler, l.Addr())
	ctx, w.endRequests = context.WithCancel(context.WithoutCancel(ctx))
	w.stopping, w.endStreams = context.WithCancel(ctx)
	w.server = &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog: httpguard.ErrorLog(func(message string) { log.Error().Msg(message) })}
	go func() {
		defer close(w.failed)
		w.failed <- w.server.Serve(l)
	}()
	return w, nil
}

// ServeHTTP implements http.Handler.
func (w *web) ServeHTTP(out http.ResponseWriter, request *http.Request) {
	w.lastRequest.Store(time.Now().UnixNano())
	ctx, cancel := context.WithCancel(request.Context())
	defer cancel()
	response := w.watch(out, cancel)
	defer response.close()
	if request.Header.Get("Accept") == eventStream {
		response.markAsStream()
	}
	routed := request.WithContext(ctx)
	w.route(response, routed)
	request.Pattern = routed.Pattern             // the tracer names its span after the pattern
	request.MultipartForm = routed.MultipartForm // copy it back, so that the server removes the form's temporary files
}

func (w *web) route(out *watchedResponse, request *http.Request) {
	if r, exists := w.running.Load().(*Running); exists {
		w.dispatch(out, request, r)
	} else if request.URL.Path == "/livez" {
		fmt.Fprintln(out, "ok")
	} else {
		askToRetry(out, request, http.StatusServiceUnavailable, "the program is starting")
	}
}

// addPages registers the built-in health and metrics handlers.
func (w *web) addPages(r *Running, c *cluster) {
	r.URL = w.url
	w.offerEntrance(r)
	r.Mux.Handle("GET /livez", r.App.LiveHandler())
	r.Mux.Handle("GET /readyz", httpguard.Probe(r.readiness))
	r.Mux.Handle("GET /health", r.App.HealthHandler())
	r.Mux.Handle("GET /metrics", promhttp.HandlerFor(c.metrics, promhttp.HandlerOpts{}))
}

// run routes requests to r until ctx is done, and then cancels any requests in flight.
func (w *web) run(ctx context.Context, r *Running) error {
	if w.server == nil {
		return nil
	}
	w.running.Store(r)
	defer w.close()
	select {
	case <-ctx.Done():
		return nil
	case err := <-w.failed:
		if errors.Is(err, http.ErrServerClosed) { // expected: web.outlast closed the port for a graceful shutdown
			<-ctx.Done()
			return nil
		}
		return err
	}
}

// outlast returns a context that keeps the app and its parts running while HTTP requests still need them. When ctx is
// done, the port closes, and the returned context is canceled once the requests in flight have finished. Call release
// after the program has stopped.
func (w *web) outlast(ctx context.Context, log zerolog.Logger) (_ context.Context, release func()) {
	if w.server == nil || ctx.Err() != nil {
		return ctx, func() {}
	}
	longer, end := context.WithCancel(context.WithoutCancel(ctx))
	return longer, background.Go(longer, func(running context.Context) {
		defer end()
		if wake.Await(running, ctx.Done()) {
			w.finishRequests(running, log)
		}
	})
}

// finishRequests closes the port, ends the streams and waits for the other requests.
func (w *web) finishRequests(ctx context.Context, log zerolog.Logger) {
	w.isLeaving.Store(true)
	if time.Since(time.Unix(0, w.lastRequest.Load())) < time.Second {
		pause.For(ctx, arrivalGrace)
	}
	ctx, cancel := context.WithTimeout(ctx, requestGrace)
	defer cancel()
	w.server.RegisterOnShutdown(w.endStreams) // after the port has closed, so that clients reconnect elsewhere
	// Shutdown alone would also wait for the spare connections that browsers open, so count the requests instead.
	brief, stopWaiting := context.WithTimeout(ctx, requestPoll)
	defer stopWaiting()
	_ = w.server.Shutdown(brief)
	closed := time.Now()
	streamsAreEnding := func() bool { return w.streams.Load() > 0 && time.Since(closed) < streamGrace }
	for w.open.Load() > 0 || streamsAreEnding() {
		if !pause.For(ctx, requestPoll) {
			log.Warn().Int32("requests", w.open.Load()).Msg("shutdown has timed out, so the program cancels requests that are still in flight")
			return
		}
	}
}

// close closes the port, even if run was never called.
func (w *web) close() {
	if w.server == nil {
		return
	}
	w.endRequests()
	_ = httpguard.Shutdown(w.server, 2*time.Second) // the program is ending anyway
	for range w.failed {                            // until Serve has returned
	}
}
