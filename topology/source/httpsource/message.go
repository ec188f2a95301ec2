package httpsource

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// These headers describe the client's request inside a forwarded one. The client's own headers get a prefix, so that they
// can't affect the connection between the processes. For example, net/http may resend a request that has an Idempotency-Key.
const (
	wrappedPrefix = "Leat-H-"
	hostHeader    = "Leat-Host"
	clientHeader  = "Leat-Client"
)

// message is a request as its client sent it. It is the same whether or not another process has forwarded it.
type message struct {
	url          *url.URL
	host, client string
	header       http.Header
	// raw is the body, before any decompression.
	raw []byte
}

// request returns the request that a [Handler] sees.
func (m message) request(ctx context.Context) *http.Request {
	r := &http.Request{
		Method: http.MethodPost, URL: m.url, RequestURI: m.url.RequestURI(), Host: m.host, RemoteAddr: m.client, Header: m.header,
		Body: io.NopCloser(bytes.NewReader(m.raw)), ContentLength: int64(len(m.raw)),
	}
	return r.WithContext(ctx)
}

// wrap returns a request that forwards the message to a server, given as SCHEME://HOST:PORT.
func (m message) wrap(ctx context.Context, server string) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, server, bytes.NewReader(m.raw))
	if err != nil {
		return nil, err
	}
	r.URL.Path = m.url.Path
	r.URL.RawPath = m.url.RawPath
	r.URL.RawQuery = m.url.RawQuery
	r.Header.Set(hostHeader, m.host)
	r.Header.Set(clientHeader, m.client)
	for name, values := range m.header {
		r.Header[wrappedPrefix+name] = values
	}
	return r, nil
}

// unwrap is the inverse of wrap. The caller must have checked that r comes from one of the app's processes.
func unwrap(r *http.Request, raw []byte) message {
	m := message{url: r.URL, host: r.Header.Get(hostHeader), client: r.Header.Get(clientHeader), header: http.Header{}, raw: raw}
	for name, values := range r.Header {
		if original, ok := strings.CutPrefix(name, wrappedPrefix); ok {
			m.header[original] = values
		}
	}
	return m
}
