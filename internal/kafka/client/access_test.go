package client_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/internal/kafka/client"
)

// certificate returns the settings of a TLS server at 127.0.0.1, and those of clients that trust it.
func certificate(t *testing.T) (server, trusting *tls.Config) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return &tls.Config{Certificates: s.TLS.Certificates}, &tls.Config{RootCAs: roots}
}

// secured starts brokers. They answer a wrong password as Kafka does, while kfake would close the connection.
func secured(t *testing.T, options ...kfake.Opt) []string {
	t.Helper()
	return securedUntil(t, new(atomic.Bool), options...)
}

// securedUntil starts brokers that reject every login when revoked is true.
func securedUntil(t *testing.T, revoked *atomic.Bool, options ...kfake.Opt) []string {
	t.Helper()
	c, err := kfake.NewCluster(append(options, kfake.NumBrokers(1))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.SASLAuthenticate), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		resp.Version = request.GetVersion()
		resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		return resp, nil, revoked.Load() || bytes.Contains(request.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes, []byte("n=eve"))
	})
	return c.ListenAddrs()
}

// TestAccess checks that a program logs in, or learns at once what is wrong with its settings.
func TestAccess(t *testing.T) {
	t.Parallel()
	server, trusting := certificate(t)
	login := []kfake.Opt{kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-256", "alice", "secret")}
	alice := scram.Auth{User: "alice", Pass: "secret"}
	both := secured(t, append(login, kfake.TLS(server))...)
	onlyLogin, onlyTLS := secured(t, login...), secured(t, kfake.TLS(server))
	for _, test := range []struct {
		name    string
		cluster []string
		tls     *tls.Config
		sasl    sasl.Mechanism
		want    string // part of the error, "" for success
	}{
		{"TLS and login", both, trusting, alice.AsSha256Mechanism(), ""},
		{"login", onlyLogin, nil, alice.AsSha256Mechanism(), ""},
		{"TLS", onlyTLS, trusting, nil, ""},
		{"no TLS", both, nil, alice.AsSha256Mechanism(), "expects TLS"},
		{"no TLS and no login", both, nil, nil, "expects TLS"},
		{"no login", both, trusting, nil, "it offers "},
		{"wrong password", both, trusting, scram.Auth{User: "eve", Pass: "x"}.AsSha256Mechanism(), "check the user name"},
		{"unknown authority", onlyTLS, &tls.Config{}, nil, "trust the authority"},
		{"other host", onlyTLS, &tls.Config{RootCAs: trusting.RootCAs, ServerName: "other"}, nil, "host name"},
		{"unexpected TLS", []string{address(t)}, trusting, nil, "turn TLS off"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			cfg := client.Config{Bootstrap: test.cluster, TLS: test.tls, SASL: test.sasl, RetryTimeout: time.Minute}
			c, err := client.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			err = c.Reach(ctx)
			if test.want == "" {
				if err != nil {
					t.Fatal(err)
				}
				loggedIn(t, cfg)
			} else if !errors.Is(err, client.ErrAccess) || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v; want %q", err, test.want)
			}
		})
	}
}

// loggedIn checks that other libraries can use a connection at once.
func loggedIn(t *testing.T, cfg client.Config) {
	t.Helper()
	conn, err := cfg.LoggedIn()(t.Context(), "tcp", cfg.Bootstrap[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	request := kmsg.NewPtrMetadataRequest()
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Errorf("after the login: %v", err)
	}
}

// TestAccessIsRevoked changes the password while a program is a member of a group. The program must not try the old one forever.
func TestAccessIsRevoked(t *testing.T) {
	t.Parallel()
	var revoked atomic.Bool
	cluster := securedUntil(t, &revoked, kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-256", "alice", "secret"),
		kfake.BrokerConfigs(map[string]string{"connections.max.reauth.ms": "2000"}))
	c, err := client.New(client.Config{Bootstrap: cluster, SASL: scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.Outlast()
	g := c.NewGroup(client.GroupConfig{
		Group: "g", Protocol: "test", Topics: []string{"t"}, UserData: func() []byte { return nil },
		Assign:   func(context.Context, []client.Member) ([]client.Assignment, error) { return nil, nil },
		Assigned: func([]byte) (bool, error) { revoked.Store(true); return false, nil },
		Lost:     func(error) {},
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := g.Run(ctx); !errors.Is(err, client.ErrAccess) {
		t.Errorf("the membership ended with %v", err)
	}
}
