package rules

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink"
)

func TestResultsAreStoredOrReported(t *testing.T) {
	t.Parallel()
	const pause = time.Second
	var asked time.Time
	to := startTarget(t, func(w http.ResponseWriter, body string) bool {
		switch {
		case asked.IsZero():
			asked = time.Now()
			w.Header().Set("Retry-After", fmt.Sprint(pause.Seconds()))
			w.WriteHeader(http.StatusTooManyRequests)
		case time.Since(asked) < pause:
			t.Errorf("the sink has waited only %v", time.Since(asked))
		case strings.Contains(body, "conflicting"):
			w.WriteHeader(http.StatusConflict)
		default:
			return false
		}
		return true
	})
	r := start(t, "receive: {listen: ADDRESS}\nsamples: {partitions: 1}\nwait: {grace: 100ms}\nrules: {name: r, match: x, every: 1s, outputs: last}\n"+
		"send: {remote_write: {url: "+to.url+"}}")
	await.True(t, "results arrive behind a rejected one, which is a problem", func() bool {
		for _, kind := range []string{"conflicting", "welcome"} {
			must(t, r.send(rollup.Sample{Labels: rollup.NewLabels("x", map[string]string{"kind": kind}), Time: time.Now()}))
		}
		return to.count("welcome") > 1 && strings.Contains(r.details(), "409 Conflict")
	})
}

func TestAFailingRemoteWriteKeepsItsURLSecret(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	server := brokertest.FreeAddress(t)
	r := start(t, "receive: {listen: ADDRESS}\nsamples: {partitions: 1}\nwait: {grace: 100ms}\nrules: {name: r, match: x, every: 1s, outputs: last}\n"+
		`send: {remote_write: {url: "http://t0ken:t0ken@`+server+`/t0ken/write?u=t0ken&p=t0ken"}}`)
	await.True(t, "the sink reports its failure", func() bool {
		must(t, r.send(rollup.Sample{Labels: rollup.NewLabels("x", nil), Time: time.Now()}))
		return strings.Contains(r.details(), "connection refused") && strings.Contains(r.log(), server)
	})
	public := r.page("/health") + r.page("/readyz") + r.page("/metrics")
	if strings.Contains(public, "connection refused") || !strings.Contains(public, `"attempts"`) {
		t.Errorf("the pages without a login show %s", public)
	}
	var stored strings.Builder
	plan := topology.NewTopic("rollup-plan", serde.String, serde.String)
	for record, err := range stream.Read(t.Context(), stream.Config{Bootstrap: []string{r.bootstrap}}, plan, stream.UntilEnd()) {
		must(t, err)
		fmt.Fprintln(&stored, record.Key, record.Value)
	}
	for place, text := range map[string]string{"log": r.log(), "pages": public, "query port": r.details(), "plan": stored.String()} {
		if text == "" || strings.Contains(text, "t0ken") {
			t.Errorf("the %s has %q", place, text)
		}
	}
}

func TestLogins(t *testing.T) {
	authority, err := certs.NewAuthority()
	must(t, err)
	files, err := authority.Write(t.TempDir(), certs.Request{Name: "both", Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	must(t, err)
	store, err := certs.Open(files, zerolog.Nop())
	must(t, err)
	logins := make(chan string, 1)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		user, password, _ := request.BasicAuth()
		if request.URL.Path == "/token" {
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, `{"access_token": "`+user+"-"+password+"-"+request.FormValue("scope")+`"}`)
		} else {
			logins <- request.Header.Get("Authorization")
		}
	}))
	server.TLS = store.Server(tls.RequireAndVerifyClientCert)
	server.StartTLS()
	defer server.Close()
	for login, want := range map[string]string{
		`basic_auth: {username: me, password: "${SECRET}"}`: "Basic bWU6MDA3",
		`authorization: {type: Key, credentials: 007}`:      "Key 007",
		`oauth2: {client_id: me, client_secret: "${SECRET}", scopes: [write], token_url: "` + server.URL + `/token", tls_config: *tls}`: "Bearer me-007-write",
	} {
		f, err := parse("rules.yaml", fmt.Appendf(nil, "rules: {name: r, match: x, every: 1m, outputs: last}\n"+
			"send: {remote_write: {url: %q, tls_config: &tls {ca_file: %q, cert_file: %q, key_file: %[3]q, min_version: TLS13}, %s}}",
			server.URL, files.TrustStore, files.KeyStore, login), func(string) string { return "007" })
		must(t, err)
		to := f.remotes[0]
		must(t, metrics.RemoteWrite(to.url, to.options...).Write(t.Context(), sink.Batch[string, rollup.Sample]{Records: make([]sink.Record[string, rollup.Sample], 1)}))
		if got := <-logins; got != want {
			t.Errorf("%s sends %q", login, got)
		}
	}
}
