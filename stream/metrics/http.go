package metrics

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/security/httpguard"
)

// protocol is a wire protocol for receiving samples, such as remote write or OTLP.
type protocol interface {
	name() string
	// decode parses body and adds its samples to q.
	decode(body []byte, q *request) error
	// written sends the response once all samples have been written or refused. It returns the HTTP status.
	written(w http.ResponseWriter, q *request) int
	// failed answers with an error.
	failed(w http.ResponseWriter, status int, err error)
}

// statusError is an error with its HTTP status. Senders retry after status 503, but drop the samples after a status
// from 400 to 415.
type statusError struct {
	status int
	error
}

// RemoteWrite returns the handler for Prometheus remote write 1.0 and 2.0.
func (r *Receiver) RemoteWrite() http.Handler { return r.handler(remoteWriteOf, "snappy") }

// OTLP returns the handler for OTLP/HTTP metrics, encoded as protobuf or JSON.
//
// Metric names are translated as in Prometheus, so the counter http.requests becomes http_requests_total. Both
// resource and data point attributes become labels, with service.name and service.instance.id mapped to job and
// instance. A histogram with explicit bounds becomes a classic histogram. Each sender needs distinct attributes, or
// its series will collide with another sender's.
func (r *Receiver) OTLP() http.Handler { return r.handler(otlpOf, "identity") }

// Handler returns a mux that serves [Receiver.RemoteWrite] at /api/v1/write, [Receiver.OTLP] at /v1/metrics, and OTLP
// over gRPC. gRPC requires an HTTP/2 server, such as [Receiver.Serve]. You can add your own routes; wrap them in
// [Receiver.Guard] if they should require the token.
func (r *Receiver) Handler() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/api/v1/write", r.RemoteWrite())
	mux.Handle("/v1/metrics", r.OTLP())
	mux.Handle(grpcPath, r.handler(grpcOf, "identity"))
	mux.HandleFunc("/", func(w http.ResponseWriter, request *http.Request) {
		if request.Method == http.MethodPost {
			r.seldom("path").Str("sender", request.RemoteAddr).Str("path", fmt.Sprintf("%.200s", request.URL.Path)).Msg("a sender uses an unknown path, so its samples are lost")
		}
		http.Error(w, "send Prometheus remote write to /api/v1/write, and OTLP/HTTP to /v1/metrics", http.StatusNotFound)
	})
	return mux
}

// Guard wraps h so that requests must present Config.Token, if a token is configured.
func (r *Receiver) Guard(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if err := r.authorize(w, request); err != nil {
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		h.ServeHTTP(w, request)
	})
}

// Serve serves h, typically [Receiver.Handler], over HTTP/1 and HTTP/2 until ctx is done. It uses TLS if
// Config.KeyStore is set, and closes the listener before returning.
func (r *Receiver) Serve(ctx context.Context, l net.Listener, h http.Handler) error {
	defer l.Close()
	if r.config.KeyStore != "" {
		store, err := certs.Open(certs.Files{KeyStore: r.config.KeyStore}, r.config.Logger)
		if err != nil {
			return fmt.Errorf("metrics: %w", err)
		}
		config := store.Server(tls.NoClientCert)
		config.NextProtos = []string{"h2", "http/1.1"}
		l = tls.NewListener(l, config)
	}
	h = httpguard.ProtectService(h, l.Addr())
	server := &http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 6 * time.Minute}
	server.ErrorLog = httpguard.ErrorLog(func(message string) { r.seldom("connection").Str("error", message).Msg("a sender's connection failed") })
	server.Protocols = new(http.Protocols)
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	stop := background.Go(ctx, r.ReportIdle)
	defer stop()
	return httpguard.Serve(ctx, server, l) // senders repeat the requests that the end of ctx interrupts
}

func (r *Receiver) authorize(w http.ResponseWriter, request *http.Request) error {
	if r.config.Token == "" || httpguard.HasToken(request, r.config.Token) {
		return nil
	}
	w.Header().Set("WWW-Authenticate", "Bearer")
	return statusError{http.StatusUnauthorized, errors.New("the token is missing or wrong: send it in the header Authorization, after the word Bearer")}
}

// handler returns an HTTP handler that calls choose to pick the protocol for each request. choose must return a
// protocol even when it fails, so that the error response can be encoded. encoding is the default Content-Encoding.
func (r *Receiver) handler(choose func(contentType string) (protocol, error), encoding string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		p, unsupported := choose(request.Header.Get("Content-Type"))
		err := r.authorize(w, request)
		switch {
		case err != nil:
		case request.Method != http.MethodPost:
			w.Header().Set("Allow", http.MethodPost)
			err = statusError{http.StatusMethodNotAllowed, errors.New("send samples with POST")}
		case unsupported != nil:
			err = statusError{http.StatusUnsupportedMediaType, unsupported}
		default:
			err = r.receive(w, request, p, cmp.Or(request.Header.Get("Content-Encoding"), encoding))
		}
		if err == nil {
			return
		}
		status := http.StatusBadRequest
		consequence := "a request was refused, and its samples are lost"
		if e, ok := errors.AsType[statusError](err); ok {
			status = e.status
		}
		shown := err
		if status == http.StatusServiceUnavailable { // the other errors only describe the sender's own request
			consequence = "a request has failed, and the sender has to try again"
			shown = errors.New("the receiver can't store samples now: try again, and see its log for the reason")
		}
		p.failed(w, status, shown)
		r.requests.WithLabelValues(p.name(), strconv.Itoa(status)).Inc()
		r.seldom(strconv.Itoa(status)).Err(err).Str("sender", request.RemoteAddr).Int("status", status).Msg(consequence)
	})
}

// bodies pools request body buffers of up to pooledBodyBytes. They are pooled separately from the much larger
// decoding buffers, which the memory budget doesn't cover, so that a slow upload doesn't tie those up.
var bodies = sync.Pool{New: func() any { return new([]byte) }}

const pooledBodyBytes = 1 << 20

// receive reads a request, writes its samples and sends the response. If it returns an error, the caller must respond
// instead.
func (r *Receiver) receive(w http.ResponseWriter, request *http.Request, p protocol, encoding string) error {
	unavailable := func(err error) error { return statusError{http.StatusServiceUnavailable, err} }
	tenant, err := tenantOf(request)
	if err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(request.RemoteAddr) // senders without an address share one budget
	held := 0
	defer func() { r.buffered.release(host, held) }()
	// Reserve memory only as bytes arrive, so that slow senders can't exhaust the budget.
	hold := func(bytes int) error {
		if !r.buffered.take(host, bytes) {
			return unavailable(errors.New("the receiver has too many requests in progress"))
		}
		held += bytes
		return nil
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Minute)) // fails only if the server doesn't support deadlines
	buffer := bodies.Get().(*[]byte)
	defer bodies.Put(buffer)
	body := (*buffer)[:0]
	for {
		body = slices.Grow(body, 16<<10)
		if cap(body) <= pooledBodyBytes {
			*buffer = body
		}
		n, err := request.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		if len(body) > r.config.MaxRequestBytes {
			return errTooLarge
		}
		if err := hold(n); err != nil {
			return err
		}
		if err == io.EOF {
			break
		} else if err != nil {
			return unavailable(fmt.Errorf("read the request: %w", err))
		}
	}
	q := r.newRequest()
	defer q.release()
	q.sender = request.RemoteAddr
	q.tenant = tenant
	if _, framed := p.(grpc); framed {
		if body, encoding, err = grpcMessage(body, request.Header); err != nil {
			return err
		}
	}
	if err := r.decode(request.Context(), p, body, encoding, q); err != nil {
		return err
	}
	if err := hold(len(q.plain) + expansion*r.config.MaxRequestBytes - q.room); err != nil {
		return err
	}
	if err := r.write(request.Context(), q); err != nil {
		return unavailable(err)
	}
	r.requests.WithLabelValues(p.name(), strconv.Itoa(p.written(w, q))).Inc()
	return nil
}

func (r *Receiver) decode(ctx context.Context, p protocol, body []byte, encoding string, q *request) error {
	if err := r.decoding.Acquire(ctx, 1); err != nil {
		return statusError{http.StatusServiceUnavailable, err}
	}
	defer r.decoding.Release(1)
	plain, err := q.decompress(body, encoding)
	if err != nil {
		return err
	}
	err = cmp.Or(p.decode(plain, q), q.full())
	if _, hasStatus := errors.AsType[statusError](err); err == nil || hasStatus {
		return err
	}
	return fmt.Errorf("the body is not valid for %s: %.300s", p.name(), strings.ToValidUTF8(err.Error(), "?"))
}

func (q *request) decompress(body []byte, encoding string) (plain []byte, err error) {
	size, limit := 0, q.config.MaxRequestBytes
	switch encoding {
	case "identity":
		return body, nil
	case "snappy":
		if size, err = snappy.DecodedLen(body); err == nil && size <= limit {
			q.plain, err = snappy.Decode(q.plain[:cap(q.plain)], body)
		}
	case "gzip":
		var unzipped *gzip.Reader
		if unzipped, err = gzip.NewReader(bytes.NewReader(body)); err == nil {
			buffer := bytes.NewBuffer(q.plain)
			_, err = buffer.ReadFrom(io.LimitReader(unzipped, int64(limit)+1))
			q.plain = buffer.Bytes()
			size = buffer.Len()
		}
	default: // vmagent tries zstd first, and changes to snappy after this status
		return nil, statusError{http.StatusUnsupportedMediaType, fmt.Errorf("the Content-Encoding is %.50q: use snappy or gzip", encoding)}
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("the body is not compressed with %s: %w", encoding, err)
	case size > limit:
		return nil, errTooLarge
	}
	return q.plain, nil
}
