package redact

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go"
)

// marker is in lower case, because libraries convert what they take for a scheme or a host.
const marker = "s3cr3t"

type refusingDialer struct{}

func (refusingDialer) Dial(string, string) (net.Conn, error) { return nil, errors.New("refused") }

// redirecting answers every request with a redirect.
type redirecting struct{ location string }

func (r redirecting) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Location", r.location)
	w.WriteHeader(http.StatusFound)
	return w.Result(), nil
}

// failuresOf returns the errors that real libraries report for an address. None of them uses the network.
func failuresOf(ctx context.Context, address string) []error {
	unresolvable := &http.Transport{DialContext: func(_ context.Context, network, hostAndPort string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(hostAndPort)
		return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Name: host, Err: "no such host"}}
	}}
	schemeless := strings.ReplaceAll(strings.TrimLeft(address, ":/"), "://", "//")
	_, parseErr := url.Parse("https" + address)
	_, getErr := (&http.Client{Transport: unresolvable}).Get("http" + address)
	_, schemelessErr := (&http.Client{Transport: unresolvable}).Post(schemeless, "", nil)
	_, redirectErr := (&http.Client{Transport: redirecting{"http" + address}}).Get("http://first")
	_, relativeErr := (&http.Client{Transport: redirecting{"/" + schemeless}}).Get("http://first")
	_, natsErr := nats.Connect("nats"+address, nats.SetCustomDialer(refusingDialer{}), nats.SkipHostLookup())
	config, postgresErr := pgconn.ParseConfig("postgres" + address)
	if postgresErr == nil {
		config.LookupFunc = func(context.Context, string) ([]string, error) { return nil, errors.New("no such host") }
		_, postgresErr = pgconn.ConnectConfig(ctx, config)
	}
	return []error{parseErr, getErr, schemelessErr, redirectErr, relativeErr, natsErr, postgresErr}
}

// wrappingsOf returns the ways in which user code passes on an error.
func wrappingsOf(err error) []error {
	asJSON, _ := json.Marshal(map[string]string{"error": err.Error()})
	return []error{
		err,
		fmt.Errorf("notify: %w", err),
		fmt.Errorf("notify: %v (attempt 2)", err),
		fmt.Errorf("the proxy says %q", err),
		errors.New(string(asJSON)),
		errors.Join(context.Canceled, fmt.Errorf("%w, and then %v", err, err)),
		&url.Error{Op: "Fetch", URL: "gateway/" + marker, Err: err},
	}
}

// The secret is in the user info, the path, the query or the fragment, and has arbitrary text in its middle.
func FuzzErrorsOfLibraries(f *testing.F) {
	templates := []string{
		"://user:$@host/db", "://$@host:1", "://host/$", "://host:1/a?key=$", "://host/a#$", "://host?password=$&port=x",
		"://user:$@host:port/$", "://user:$@[::1/$?$", "://user:$@/$", ":/host/$", "://user:1/$@host", "://ho st/$",
	}
	for i := range templates {
		for _, middle := range []string{"", "/", "?", "#", "@", ":", " ", `"`, `\`, "'", "`", "%", "%zz", "[", "\n", "\x7f", "é", `": `, "://"} {
			f.Add(uint8(i), middle)
		}
	}
	f.Fuzz(func(t *testing.T, template uint8, middle string) {
		address := strings.ReplaceAll(templates[int(template)%len(templates)], "$", marker+middle+marker)
		// With an @ and then a slash, the secret would state a host of its own.
		if _, afterAt, _ := strings.Cut(middle, "@"); afterAt != "" || strings.Contains(middle, ",") {
			t.Skip("the secret is a well-formed host, or a list of servers")
		}
		for _, failure := range failuresOf(t.Context(), address) {
			if failure == nil {
				continue
			}
			for _, err := range wrappingsOf(failure) {
				if got := Error(err).Error(); strings.Contains(got, marker) {
					t.Errorf("for %q, the error\n%s\nbecomes\n%s", address, err, got)
					break
				}
			}
		}
	})
}
