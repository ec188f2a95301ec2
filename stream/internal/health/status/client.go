package status

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/security/httpguard"
)

// TLSPrefix is prepended to a query port's published address if the port uses TLS.
const TLSPrefix = "https://"

const tokenVariable = "LEAT_QUERY_TOKEN"

// Credentials give access to query ports. The zero value is sufficient for ports that are not secured.
type Credentials struct {
	Token string
	certs.Files
}

// CredentialsFrom reads the variables LEAT_QUERY_TOKEN, LEAT_QUERY_KEYSTORE and LEAT_QUERY_TRUSTSTORE.
func CredentialsFrom(getenv func(string) string) Credentials {
	return Credentials{getenv(tokenVariable), certs.Files{KeyStore: getenv("LEAT_QUERY_KEYSTORE"), TrustStore: getenv("LEAT_QUERY_TRUSTSTORE")}}
}

// Client sends requests to query ports. It is safe for concurrent use.
//
// Published addresses are untrusted. The client therefore sends no secrets, accepts only a host and port as an
// address, and follows no redirects. It never quotes a response from a server that isn't a query port.
type Client struct {
	token  string
	http   http.Client
	memory *semaphore.Weighted // limits the memory held by decoded responses, see Lease
}

const (
	requestTimeout = 10 * time.Second
	// maxResponse limits a response of Get in bytes. maxCommas limits its elements, each of which can become a large struct.
	maxResponse, maxCommas = 2 << 20, 1 << 17
)

// NewClient returns a client. It reads the certificate files immediately, and again for each connection.
func NewClient(with Credentials, logger zerolog.Logger) (*Client, error) {
	return NewClientWithDialer(with, logger, nil)
}

// NewClientWithDialer returns a client that uses dial for ports without TLS. If dial is nil, the client uses TCP.
func NewClientWithDialer(with Credentials, logger zerolog.Logger, dial client.Dialer) (*Client, error) {
	store, err := certs.Open(with.Files, logger)
	if err != nil {
		return nil, fmt.Errorf("certificates for query ports: %w", err)
	}
	dialer := &net.Dialer{Timeout: requestTimeout}
	if dial == nil {
		dial = dialer.DialContext
	}
	return &Client{token: with.Token, memory: semaphore.NewWeighted(clientMemory), http: http.Client{
		Timeout:       requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			MaxIdleConns: 1024, MaxIdleConnsPerHost: 16, IdleConnTimeout: 30 * time.Second, DisableCompression: true, MaxResponseHeaderBytes: 16 << 10,
			DialContext: dial,
			DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				return (&tls.Dialer{NetDialer: dialer, Config: store.Client()}).DialContext(ctx, network, address)
			},
		},
	}}, nil
}

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Do sends a request to a published address. target is the path and the query.
func (c *Client) Do(ctx context.Context, method, address, target string, body []byte) (*http.Response, error) {
	return c.do(ctx, &c.http, method, address, target, body)
}

// Stream sends a GET request whose response can stay open until ctx ends.
func (c *Client) Stream(ctx context.Context, address, target string) (*http.Response, error) {
	patient := c.http
	patient.Timeout = 0
	return c.do(ctx, &patient, http.MethodGet, address, target, nil)
}

func (c *Client) do(ctx context.Context, with *http.Client, method, address, target string, body []byte) (*http.Response, error) {
	scheme := "http://"
	if strings.HasPrefix(address, TLSPrefix) {
		scheme, address = TLSPrefix, address[len(TLSPrefix):]
	}
	r, err := http.NewRequestWithContext(ctx, method, scheme+address+target, bytes.NewReader(body))
	if err != nil || r.URL.Host != address || r.URL.Port() == "" {
		return nil, fmt.Errorf("the process has published the invalid address %q", address)
	}
	if c.token != "" {
		r.Header.Set("Authorization", signature(c.token, address, r, hashOf(body), time.Now().Unix()))
	}
	resp, err := with.Do(r)
	if err != nil {
		return nil, noResponse(address, err)
	}
	return resp, nil
}

// noResponse explains a transport error. Many such errors quote the untrusted server, so only the safe kinds are
// passed on.
func noResponse(address string, err error) error {
	network, isNetwork := errors.AsType[*net.OpError](err)
	certificate, isCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case isCertificate:
		return fmt.Errorf("%s: %w: check the trust store and the hosts of the certificate", address, certificate)
	case isNetwork && network.Op == "dial" && httpguard.IsLoopback(address):
		return fmt.Errorf("%w: the process has probably stopped; if it runs on another machine instead, give the app a Config.Query.Token", network)
	case isNetwork:
		return fmt.Errorf("%s: %w", address, network)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s has not answered in time", address)
	}
	return notAPort(address)
}

func notAPort(address string) error {
	return fmt.Errorf("%s does not answer like the query port of an app", address)
}

// ErrNoPort is the error for a process that has published no address.
var ErrNoPort = errors.New("the process has no query port: see Config.Query.Listen")

// Get requests a path from a process and decodes the JSON response into result. If the process refuses the request,
// the error is an [*Error].
//
// The request names the app and the process, and any other process will refuse it. Otherwise a member of one group
// could publish another app's address, and read that app's data with this client's credentials.
func (c *Client) Get(ctx context.Context, p Process, path string, parameters url.Values, result any) error {
	l := c.Lease()
	defer l.Release()
	return l.Get(ctx, p, path, parameters, result)
}

// Get fetches and decodes a response like [Client.Get], and charges its memory to the lease until Release. It fails
// if the lease or the client exceeds its memory limit.
func (l *Lease) Get(ctx context.Context, p Process, path string, parameters url.Values, result any) error {
	if p.Address == "" {
		return ErrNoPort
	}
	query := url.Values{}
	maps.Copy(query, parameters)
	query.Set("app", p.App)
	query.Set("process", p.ID)
	resp, err := l.client.Do(ctx, http.MethodGet, p.Address, path+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.Header.Get(PortHeader) == "" {
		return notAPort(p.Address)
	}
	body, err := io.ReadAll(&leasedBody{lease: l, body: http.MaxBytesReader(nil, resp.Body, maxResponse)})
	if err != nil {
		return fmt.Errorf("read the response of %s: %w", p.Address, err)
	}
	if refused := new(Error); resp.StatusCode != http.StatusOK && json.Unmarshal(body, refused) == nil && refused.Message != "" {
		return refused
	}
	if err := json.Unmarshal(body, result); err != nil { // a health response is valid with any HTTP status
		return fmt.Errorf("invalid response of %s: %w", p.Address, err)
	}
	return nil
}
