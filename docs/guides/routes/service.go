package main

import (
	"context"
	"crypto/subtle"
	"errors"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/security/httpguard"
)

// This file stands for the code that your service already has.

// newHTTPServer returns a server that refuses requests from other web sites. Package httpguard is internal to Leat, so if you
// copy this example, use your own middleware or http.CrossOriginProtection instead.
func newHTTPServer(h http.Handler, address net.Addr) *http.Server {
	return &http.Server{Handler: httpguard.ProtectService(h, address), ReadHeaderTimeout: 5 * time.Second}
}

// serve runs the server and a worker until ctx is done or one of them fails.
func serve(ctx context.Context, server *http.Server, l net.Listener, work func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	working, stopWork := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error { return work(working) })
	group.Go(func() error {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		<-ctx.Done()
		defer stopWork() // only after the requests in flight have finished
		grace, cancel := context.WithTimeout(working, 30*time.Second)
		defer cancel()
		return server.Shutdown(grace)
	})
	return group.Wait()
}

// login admits anyone who knows the password.
type login struct{ password string }

// userOf returns the name under which the sender has logged in, or "".
func (l login) userOf(r *http.Request) string {
	user, password, _ := r.BasicAuth()
	if subtle.ConstantTimeCompare([]byte(password), []byte(l.password)) != 1 {
		return ""
	}
	return user
}

func (l login) require(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.userOf(r) == "" {
			w.Header().Set("WWW-Authenticate", `Basic realm="routes"`)
			http.Error(w, "log in with any name and the administrator's password", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}
