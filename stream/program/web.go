package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/leatlog/leat/stream"
)

// web is the HTTP server of a program. Its zero value does nothing.
type web struct {
	listener net.Listener
	handler  http.Handler
}

// serve opens the address of --http, and sets the Mux of the program. A batch has no server unless the user asks for one.
func (o *options) serve(r *Running, c *cluster) (*web, error) {
	r.Mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		health := r.App.Health()
		w.Header().Set("Content-Type", "application/json")
		if health.State == stream.Failed {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(health) // the client has left
	})
	r.Mux.Handle("GET /metrics", promhttp.HandlerFor(c.metrics, promhttp.HandlerOpts{}))
	if o.batch && !o.given["http"] || o.http == "" {
		return &web{}, nil
	}
	l, err := listen(o.http, o.given["http"])
	if err != nil {
		return nil, fmt.Errorf("--http %s: %w: choose another address, or \"\" for none", o.http, err)
	}
	r.URL = "http://" + l.Addr().String()
	r.log.Info().Str("url", r.URL).Msg("serving /health and /metrics")
	w := &web{listener: l, handler: r.Mux}
	if address, ok := l.Addr().(*net.TCPAddr); ok && address.IP.IsLoopback() {
		w.handler = localOnly(r.Mux)
	}
	return w, nil
}

// close closes the port, also if run was not called.
func (w *web) close() {
	if w.listener != nil {
		_ = w.listener.Close() // run may have closed it
	}
}

// run serves until ctx ends, which also ends open requests.
func (w *web) run(ctx context.Context) error {
	if w.listener == nil {
		return nil
	}
	server := &http.Server{Handler: w.handler, ReadHeaderTimeout: 5 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx }}
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		last, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if server.Shutdown(last) != nil {
			_ = server.Close()
		}
	})
	err := server.Serve(w.listener)
	if !errors.Is(err, http.ErrServerClosed) {
		stop()
		return err
	}
	<-stopped
	return nil
}

// localOnly rejects requests for other host names, so that other sites cannot read a page of this machine (DNS rebinding).
func localOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if host != "localhost" && net.ParseIP(host) == nil {
			http.Error(w, "use localhost or an IP address to open this page", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
