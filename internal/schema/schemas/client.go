// Package schemas fetches and parses schemas from a Schema Registry, for package schema and the tools.
//
// # Waiting
//
// A serde runs on a worker's goroutine, often inside a transaction. Blocking on an unresponsive registry would stall
// the worker's other tasks and time out the transaction. So requests run in the background, and callers wait only
// briefly. If a request is slow, the caller receives a temporary error and finds the result in the cache when it
// retries.
//
// # Permanent and temporary errors
//
// An error policy may drop a record only if the record is at fault: the registry has no schema with its ID, the
// schema is invalid, or the data doesn't match the schema. Every other error is temporary, even a rejected login.
// Because a proxy can return any HTTP status, a response is trusted only if it contains a schema or a registry error
// code. A registry node may also be slow to learn of a new schema; see the doubts type.
//
// The opposite mistake matters too. Any producer can write any ID, and that must not make an app wait forever. See
// Client.fetch.
//
// # Untrusted input
//
// Anyone who can register a schema controls what this package parses. So responses, schema references and the cache
// all have size limits, and a small record can't cause unbounded work. JSON schemas are used to validate output only,
// so only someone who can change an output's subject can slow validation down. No schema can make the process read a
// file or contact another server.
package schemas

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/internal/kafka/properties"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/redact"
	"github.com/leatlog/leat/topology/serde"
)

const (
	// requestTimeout limits a request to one address.
	requestTimeout = 10 * time.Second
	// maxResponse limits a response, in bytes. Registries store schemas in Kafka records of at most 1 MB.
	maxResponse = 4 << 20
)

// Errors returned by requests. Other failures wrap plan.ErrTemporary.
var (
	ErrNotFound = errors.New("not found in the Schema Registry")
	ErrDenied   = errors.New("the Schema Registry denies access")
	ErrRejected = errors.New("the Schema Registry rejects the schema")
)

// Client is a caching Schema Registry client. It is safe for concurrent use, and holds no goroutines or connections
// while idle.
type Client struct {
	api *sr.Client
	err error // why api is nil
	// down holds the last request's error if that error was temporary, and is nil otherwise.
	down    atomic.Pointer[error]
	schemas Cache[id, *Schema]
	// doubts makes records with an unknown schema ID wait briefly, in case the schema is brand new. It is nil during a
	// replay, because old records can't refer to a new schema.
	doubts *doubts
	// scratch holds the schemas added by [Client.Pretend], keyed by ID. pretended counts them.
	scratch   sync.Map
	pretended atomic.Int32
}

// clients maps weak.Pointer[serde.Registry] to *Client.
var clients sync.Map

// Of returns the shared client for a registry. If r is nil, the client's requests fail with plan.ErrNoRegistry.
func Of(r *serde.Registry) *Client {
	if r == nil {
		return &Client{err: plan.ErrNoRegistry}
	}
	key := weak.Make(r)
	c, found := clients.Load(key)
	if !found {
		if c, found = clients.LoadOrStore(key, newClient(*r)); !found {
			runtime.AddCleanup(r, func(key weak.Pointer[serde.Registry]) { clients.Delete(key) }, key)
		}
	}
	return c.(*Client)
}

func newClient(r serde.Registry) *Client {
	if len(r.URLs) == 0 {
		return &Client{err: plan.ErrNoRegistry}
	}
	urls, err := parseAddresses(r.URLs)
	if err != nil {
		return &Client{err: classify(err)}
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: r.TLS, DisableKeepAlives: true} // requests are too rare to keep connections open
	options := []sr.ClientOpt{sr.URLs(urls...), sr.UserAgent("leat"), sr.HTTPClient(&http.Client{Timeout: requestTimeout, Transport: limited{transport}})}
	if r.User != "" {
		options = append(options, sr.BasicAuth(r.User, r.Password))
	}
	if r.Headers != nil {
		options = append(options, sr.PreReq(func(request *http.Request) error {
			headers, err := r.Headers()
			for name, value := range headers {
				request.Header.Set(name, value)
			}
			return err
		}))
	}
	c := &Client{}
	if !r.Scratch {
		c.doubts = new(doubts)
	}
	c.api, c.err = sr.NewClient(options...)
	return c
}

// parseAddresses validates the addresses and adds a missing scheme. Its error never quotes an address, because that
// could leak a password. Redacting wouldn't be enough: if a password contains / or #, part of it is parsed as the
// port or path.
func parseAddresses(addresses []string) (urls []string, err error) {
	for i, address := range addresses {
		if !strings.Contains(address, "://") {
			address = "http://" + address
		}
		u, err := url.Parse(address)
		isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
		if !isHTTP || u.Host == "" || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
			return nil, fmt.Errorf("%w: address %d of schema.registry.url is not an http or https URL: "+
				"correct it, and move a password with special characters to basic.auth.user.info", properties.ErrRegistrySettings, i+1)
		}
		urls = append(urls, u.String())
	}
	return urls, nil
}

// limited is a transport that limits the size of responses. It also turns 5xx responses into errors, which makes the
// client try the next address.
type limited struct{ http.RoundTripper }

func (l limited) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := l.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusInternalServerError {
		defer response.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(response.Body, 500)) // if the body is unreadable, report just the status
		return nil, &statusError{response.StatusCode, fmt.Sprintf("%q", text)}
	}
	response.Body = http.MaxBytesReader(nil, response.Body, maxResponse)
	return response, nil
}

// Ask makes a request, and classifies its error.
func Ask[T any](c *Client, request func(*sr.Client) (T, error)) (result T, err error) {
	if c.err != nil {
		return result, c.err
	}
	if result, err = request(c.api); err == nil && isEmpty(result) {
		err = errors.New("its answer has no schema: check that schema.registry.url is the address of a registry")
	}
	if _, isTooLarge := errors.AsType[*http.MaxBytesError](err); isTooLarge {
		err = fmt.Errorf("its answer is larger than the limit of %d MiB: %w", maxResponse>>20, err)
	}
	if err = redact.Error(classify(err)); errors.Is(err, plan.ErrTemporary) {
		c.down.Store(&err)
	} else {
		c.down.Store(nil)
	}
	return result, err
}

// isEmpty reports whether a response lacks the requested schema or ID.
func isEmpty(answer any) bool {
	switch answer := answer.(type) {
	case sr.Schema:
		return answer.Schema == ""
	case sr.SubjectSchema:
		return answer.Schema.Schema == ""
	}
	return answer == 0
}

// statusError is a response that is not one of the usual errors of a registry. It may come from a proxy.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d: %s", e.status, e.text) }

func classify(err error) error {
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	response, answered := errors.AsType[*sr.ResponseError](err)
	switch {
	case err == nil:
		return nil
	case tooLarge:
		return invalid("it is larger than %d MiB", maxResponse>>20)
	case errors.Is(err, properties.ErrRegistrySettings):
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case answered:
		err = &statusError{response.StatusCode, fmt.Sprintf("%.500q from %s", response.Error(), response.URL)}
		switch status := response.StatusCode; {
		case status == http.StatusUnauthorized || status == http.StatusForbidden:
			return fmt.Errorf("%w: %w: check basic.auth.user.info or the token, and the permissions for the subject", ErrDenied, err)
		case status == http.StatusNotFound && response.ErrorCode/100 == status:
			return ErrNotFound
		case (status == http.StatusConflict || status == http.StatusUnprocessableEntity) && response.ErrorCode != 0:
			return fmt.Errorf("%w: %w", ErrRejected, err)
		}
	}
	return fmt.Errorf("%w: the Schema Registry is not available: %w", plan.ErrTemporary, err)
}

// Versions returns a subject's versions, or nil if the subject doesn't exist.
func (c *Client) Versions(ctx context.Context, subject string) ([]int, error) {
	versions, err := Ask(c, func(api *sr.Client) ([]int, error) { return api.SubjectVersions(ctx, subject) })
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	return versions, err
}

// Latest is the version number that selects a subject's latest version.
const Latest = -1

// Version returns the schema for one version of a subject, and the schema ID prefix that its records start with.
func (c *Client) Version(ctx context.Context, subject string, version int) (s *Schema, prefix []byte, err error) {
	found, err := Ask(c, func(api *sr.Client) (sr.SubjectSchema, error) { return api.SchemaByVersion(ctx, subject, version) })
	if err != nil {
		return nil, nil, err
	}
	s, err = c.Parse(ctx, found.Schema)
	return s, Prefix(found.ID), err
}
