package stream

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/leatlog/leat/internal/app/status"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/security/httpguard"
)

// queryOff is the value of Config.QueryListen that opens no port.
const queryOff = "off"

func (c *Config) queryCredentials() status.Credentials {
	return status.Credentials{Token: c.QueryToken, Files: certs.Files{KeyStore: c.QueryKeyStore, TrustStore: c.QueryTrustStore}}
}

// querySecured reports whether callers of the query port need credentials.
func (c *Config) querySecured() bool { return c.QueryToken != "" || c.QueryKeyStore != "" }

// withholdsRecords reports whether the query port shows only figures. If the cluster protects the records, a port that the user
// has not asked for must not give them to every account of the machine.
func (c *Config) withholdsRecords() bool {
	return (c.TLS != nil || c.SASL != nil) && c.QueryListen == "" && !c.querySecured()
}

// published returns the address of a query port of this app in the form of the group's metadata.
func (c *Config) published(address string) string {
	if address != "" && c.QueryKeyStore != "" {
		return status.TLSPrefix + address
	}
	return address
}

// openQueryPort returns the listener of the query port, or nil if the process has none.
func (a *App) openQueryPort() (net.Listener, error) {
	address, local := a.cfg.QueryListen, a.client.LocalHost()
	switch {
	case address == queryOff, address == "" && local == "": // an app that reaches its brokers without TCP opens no socket
		return nil, nil
	case address == "" && a.cfg.querySecured():
		address = net.JoinHostPort(local, "0")
	case address == "":
		address = "127.0.0.1:0"
	}
	store, err := certs.Open(a.cfg.queryCredentials().Files, a.log)
	if err != nil {
		return nil, fmt.Errorf("Config.QueryKeyStore and QueryTrustStore: %w", err)
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("Config.QueryListen: %w: use another address or %q", err, queryOff)
	}
	switch {
	case a.cfg.QueryKeyStore != "" && a.cfg.QueryToken != "":
		return tls.NewListener(listener, store.Server(tls.NoClientCert)), nil
	case a.cfg.QueryKeyStore != "":
		return tls.NewListener(listener, store.Server(tls.RequireAndVerifyClientCert)), nil
	case httpguard.IsLoopback(listener.Addr().String()):
	case a.cfg.QueryToken == "":
		a.log.Warn().Stringer("address", listener.Addr()).Msg("any client that reaches the query port can read the stores and records of the app: set Config.QueryToken or QueryKeyStore")
	default:
		a.log.Warn().Stringer("address", listener.Addr()).Msg("the query port sends stores and records without encryption: set Config.QueryKeyStore")
	}
	return listener, nil
}

// guard passes on the requests that are allowed and are meant for this process.
func (s *queryServer) guard(next http.Handler) http.Handler {
	a := s.app
	return httpguard.Protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxQueryBytes)
		if token := a.cfg.QueryToken; token != "" {
			if err := status.Verify(r, token, a.queryAddress, time.Now()); err != nil {
				s.denied(fmt.Errorf("%s: %w", r.RemoteAddr, err))
				w.Header().Set("WWW-Authenticate", "Bearer")
				s.refuse(w, http.StatusUnauthorized, "denied", err.Error())
				return
			}
		}
		switch q := r.URL.Query(); {
		case q.Has("app") && q.Get("app") != a.cfg.AppID, q.Has("process") && q.Get("process") != a.currentProcess():
			s.refuse(w, http.StatusMisdirectedRequest, "other-process", "the address belongs to another process")
		case a.cfg.withholdsRecords() && r.URL.Path != status.StatusPath && r.URL.Path != status.HealthPath:
			s.refuse(w, http.StatusForbidden, "withheld", "the cluster of the app is secured, but its query port is not: set Config.QueryToken or QueryKeyStore")
		default:
			next.ServeHTTP(w, r)
		}
	}), a.cfg.QueryListen, a.cfg.QueryAdvertise)
}

func (s *queryServer) denied(err error) {
	s.app.metrics.denied.Inc()
	s.app.seldom("query denied", func(times int) {
		s.app.log.Warn().Err(err).Int("times", times).Msg("the query port has rejected a caller")
	})
}

// Write receives the log of the HTTP server, which is the only report of failed TLS handshakes.
func (s *queryServer) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("TLS handshake error")) {
		s.denied(fmt.Errorf("%.300s", bytes.TrimSpace(line)))
	} else {
		s.app.seldom("query port", func(times int) {
			s.app.log.Warn().Bytes("error", line).Int("times", times).Msg("a request to the query port has failed")
		})
	}
	return len(line), nil
}
