package program

import (
	"context"
	"crypto/subtle"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/stream/internal/query"
)

// After a deploy's commit, the superseded processes receive requests until the rollout removes them. Their code may be
// unable to read the new version's rows and events. They can't report unready either, because that would stall a
// StatefulSet's rollout. So they forward each request to a process of the new version.
//
// A request may also be in its handler at the commit. If it then fails and is safe to repeat, it is forwarded too. Other
// requests don't enter their handlers while the app is held, so that few of them are affected.

const (
	// forwardedHeader holds the recipient's [query.Entrance.Key] and the client's address.
	forwardedHeader = "Leat-Forwarded"
	// handoverWait limits how long a request waits to find out which version should answer it.
	handoverWait = 15 * time.Second
	// entranceWait limits the search for a process of the new version. After that, this process does what it can.
	entranceWait = 10 * time.Second
)

// ownPages describe one process, so they are never forwarded.
var ownPages = []string{"/livez", "/readyz", "/health", "/metrics"}

// offerEntrance lets superseded processes forward their requests to r.
func (w *web) offerEntrance(r *Running) {
	if w.server == nil {
		return
	}
	sealed.Open(r.App).SetEntrance(func() (query.Entrance, error) {
		if w.isLeaving.Load() || r.Config.Drain {
			return query.Entrance{}, errors.New("the program is stopping")
		}
		if r.pending.parts[addsPages].Load() > 0 {
			return query.Entrance{}, errAddingPages
		}
		w.lastRequest.Store(time.Now().UnixNano()) // a request is on its way
		return w.entrance, nil
	})
}

// dispatch passes a request to this process's handlers, or to the version that has superseded it.
func (w *web) dispatch(out *watchedResponse, request *http.Request, r *Running) {
	queries := sealed.Open(r.App).Queries()
	switch {
	case request.Header.Get(forwardedHeader) != "":
		w.serveForwarded(out, request, r)
		return
	case queries == nil, slices.Contains(ownPages, request.URL.Path), strings.HasPrefix(request.URL.Path, "/debug/"):
		r.servePage(out, request)
		return
	}
	if !isRepeatable(request) {
		awaitHandover(request.Context(), queries)
	}
	wasSuperseded := queries.IsSuperseded()
	if conn, ok := w.dialSuccessor(request.Context(), queries); ok {
		w.forward(out, request, conn)
	} else if isRepeatable(request) && !wasSuperseded {
		w.serveOrRepeat(out, request, r, queries)
	} else {
		r.servePage(out, request)
	}
}

func isRepeatable(request *http.Request) bool {
	return (request.Method == http.MethodGet || request.Method == http.MethodHead) && request.ContentLength == 0
}

func awaitHandover(ctx context.Context, queries *query.Service) {
	ctx, cancel := context.WithTimeout(ctx, handoverWait)
	defer cancel()
	_ = queries.AwaitHandover(ctx) // if the outcome stays unknown, this process answers the request
}

// serveOrRepeat calls the handler, and replaces its response if it fails after another version has taken over.
func (w *web) serveOrRepeat(out *watchedResponse, request *http.Request, r *Running, queries *query.Service) {
	original := request.Clone(request.Context()) // a handler may modify the request
	var conn query.EntranceConn
	out.discardsFailure = func() (ok bool) {
		awaitHandover(request.Context(), queries)
		conn, ok = w.dialSuccessor(request.Context(), queries)
		return ok
	}
	r.servePage(out, request)
	if out.isDiscarded {
		out.restart()
		w.forward(out, original, conn)
	}
}

// serveForwarded answers a superseded process's request. It never forwards it again, so requests can't loop.
func (w *web) serveForwarded(out http.ResponseWriter, request *http.Request, r *Running) {
	key, client, _ := strings.Cut(request.Header.Get(forwardedHeader), " ")
	if subtle.ConstantTimeCompare([]byte(key), []byte(w.entrance.Key)) != 1 {
		http.Error(out, "the request was forwarded to the wrong process: send it again, without the header "+forwardedHeader, http.StatusMisdirectedRequest)
		return
	}
	request.Header.Del(forwardedHeader)
	request.RemoteAddr = client // a handler may trust the addresses of the app's own network
	r.servePage(out, request)
}

// dialSuccessor connects to a process of the version that has superseded this one, if there is any.
func (w *web) dialSuccessor(ctx context.Context, queries *query.Service) (conn query.EntranceConn, ok bool) {
	if !queries.IsSuperseded() {
		return conn, false
	}
	limited, cancel := context.WithTimeout(ctx, entranceWait)
	defer cancel()
	conn, err := queries.DialEntrance(limited)
	if err != nil && ctx.Err() == nil {
		w.seldom.Warn().Err(err).Msg("requests can't be forwarded to the version that has taken over, so this process answers those that it can")
	}
	return conn, err == nil
}

// forward sends a request over conn, and closes it. Connections aren't reused, because if a stopping process closed one
// at the wrong moment, nobody would know whether it had handled the request.
func (w *web) forward(out http.ResponseWriter, request *http.Request, conn query.EntranceConn) {
	defer func() { _ = conn.Close() }()
	proxy := httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = conn.RemoteAddr().String()
			r.Out.Header.Set(forwardedHeader, conn.Key+" "+r.In.RemoteAddr)
			// Restore what ReverseProxy has removed. The handler must see what the load balancer has sent.
			r.Out.URL.RawQuery = r.In.URL.RawQuery
			for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
				r.Out.Header[name] = r.In.Header[name]
			}
		},
		Transport: &http.Transport{
			DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn.Conn, nil },
			DisableKeepAlives: true, DisableCompression: true,
		},
		ModifyResponse: func(response *http.Response) error {
			if strings.HasPrefix(response.Header.Get("Content-Type"), eventStream) {
				response.Body = forwardedStream{response.Body}
			}
			return nil
		},
		ErrorHandler: func(out http.ResponseWriter, _ *http.Request, err error) {
			if request.Context().Err() == nil {
				w.seldom.Warn().Err(err).Msg("a process of the version that has taken over didn't answer a forwarded request")
			}
			askToRetry(out, request, http.StatusBadGateway, "the version that has taken over didn't answer")
		},
		ErrorLog: w.server.ErrorLog,
	}
	proxy.ServeHTTP(out, request)
}

// forwardedStream ends server-sent events cleanly when this process stops.
type forwardedStream struct{ io.ReadCloser }

// Read implements io.Reader.
func (s forwardedStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if errors.Is(err, context.Canceled) {
		return n, io.EOF
	}
	return n, err
}
