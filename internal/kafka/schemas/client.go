// Package schemas gets schemas from a Schema Registry and parses them, for package schema and for the tools.
//
// # Waiting
//
// A serde runs on the goroutine of a worker, often within a transaction. If it waited for a registry that does not answer, it would
// stop the other tasks of the worker, and the transaction would time out. So a request runs on a goroutine of its own, and callers
// wait for it only briefly. Then they get a temporary error, and find the result in the cache when they try again.
//
// # Whose fault an error is
//
// An error policy may drop a record only if the record is at fault. That is the case if the registry says that it has no schema with
// this id, if the schema is invalid, or if the data does not fit it. Everything else is temporary, even a refused login. An answer
// counts as that of the registry only if it has a schema or an error code, because a proxy can answer with any status. And the node
// that answers may not have heard of a new schema yet, see doubts.
//
// The opposite mistake matters, too: any producer can write any id, and must not be able to make an app wait forever. See
// Client.fetch.
//
// # Untrusted input
//
// Whoever can register a schema controls what this package parses. The sizes of responses, of the references of a schema and of the
// cache are limited. A few bytes of a record cannot cause unlimited work. A JSON schema validates only
// what the process writes, so only those who may change the subject of its output can make that slow. No schema can make the process
// read a file or contact another server.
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

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/properties"
	"github.com/leatlog/leat/topology/serde"
)

const (
	// requestTimeout limits a request to one address.
	requestTimeout = 10 * time.Second
	// maxResponse limits a response, in bytes. Registries store schemas in Kafka records of at most 1 MB.
	maxResponse = 4 << 20
)

// Errors of requests. All others wrap plan.ErrTemporary.
var (
	ErrNotFound = errors.New("not found in the Schema Registry")
	ErrDenied   = errors.New("the Schema Registry denies access")
	ErrRejected = errors.New("the Schema Registry rejects the schema")
)

// Client is the client of a registry, with a cache. It is safe for concurrent use, and has no goroutine or connection while it is idle.
type Client struct {
	api *sr.Client
	err error // why there is no api
	// down is set while the last request has had a temporary error.
	down    atomic.Pointer[error]
	schemas Cache[id, *Schema]
	// doubts is nil in a replay, whose records are old.
	doubts *doubts
	// scratch has the schemas of [Client.Pretend] by id, and pretended is their number.
	scratch   sync.Map
	pretended atomic.Int32
}

// clients has a *Client for each weak.Pointer[serde.Registry].
var clients sync.Map

// Of returns the client of a registry. The requests of the client for nil fail with plan.ErrNoRegistry.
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
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: r.TLS, DisableKeepAlives: true} // requests are rare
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

// parseAddresses returns the addresses with a scheme. Its error does not quote them: if a password has a character such as / or #, a
// parser takes a part of it for the port or the path, where nothing hides it.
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

// limited limits the size of responses. It turns the failure of a server into an error, because only then is the next address tried.
type limited struct{ http.RoundTripper }

func (l limited) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := l.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusInternalServerError {
		defer response.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(response.Body, 500)) // the status is enough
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
	if err = classify(err); errors.Is(err, plan.ErrTemporary) {
		c.down.Store(&err)
	} else {
		c.down.Store(nil)
	}
	return result, err
}

// isEmpty reports whether an answer lacks the schema or the id that was asked for.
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

// Versions returns the versions of a subject. It has none if it does not exist.
func (c *Client) Versions(ctx context.Context, subject string) ([]int, error) {
	versions, err := Ask(c, func(api *sr.Client) ([]int, error) { return api.SubjectVersions(ctx, subject) })
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	return versions, err
}

// Latest is the latest version of a subject.
const Latest = -1

// Version returns a version of a subject, and the prefix of its records.
func (c *Client) Version(ctx context.Context, subject string, version int) (s *Schema, prefix []byte, err error) {
	found, err := Ask(c, func(api *sr.Client) (sr.SubjectSchema, error) { return api.SchemaByVersion(ctx, subject, version) })
	if err != nil {
		return nil, nil, err
	}
	s, err = c.Parse(ctx, found.Schema)
	return s, Prefix(found.ID), err
}
