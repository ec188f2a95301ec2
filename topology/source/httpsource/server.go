package httpsource

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/security/httpguard"
	"github.com/leatlog/leat/topology/source"
)

const (
	keyHeader      = "Idempotency-Key"
	encodingHeader = "Content-Encoding"
	// requestTimeout limits the upload of a body, and then the wait for its commit.
	requestTimeout = 30 * time.Second
	// bufferedBodies is the memory limit for buffered requests, as a multiple of the maximum body size.
	bufferedBodies = 32
	// maxBatch is the maximum number of requests per commit.
	maxBatch = 1024
)

// request is a valid request that waits to be stored.
type request[V any] struct {
	// key is the idempotency key, or "".
	key      string
	bodyHash uint64
	values   values[V]
	records  int
	done     chan answer // buffered, so that answering doesn't block if the client has left
}

// decoder turns an HTTP request and its decompressed body into records. It runs the user's functions.
type decoder[V any] func(r *http.Request, body []byte) (*request[V], error)

// answer is a response. Its text is JSON for status 200, and otherwise an explanation.
type answer struct {
	status int
	text   string
}

var (
	overloaded     = answer{http.StatusTooManyRequests, "the app can't keep up, and has stored nothing of this request: retry later"}
	noReader       = answer{http.StatusServiceUnavailable, "the source is starting or moving to another process: retry later"}
	outcomeUnknown = answer{http.StatusServiceUnavailable, "the request may or may not have been stored: retry it with the same " + keyHeader}
	keyReused      = answer{http.StatusUnprocessableEntity, "this " + keyHeader + " was already used with a different body: use a new key for each request"}
)

func stored(records int, duplicate bool) answer {
	return answer{http.StatusOK, fmt.Sprintf(`{"records":%d,"duplicate":%t}`, records, duplicate)}
}

// server is one process's HTTP listener. It passes requests to Source.Read, or forwards them to the process where
// Read is running.
type server[V any] struct {
	options
	http   *http.Server
	ended  chan struct{}
	log    *slog.Logger
	decode decoder[V]
	// id and proof identify this server, and position is the encoded position that names it as the reader.
	id, proof string
	position  []byte
	// While reading is set, Read receives from requests. The channel is unbuffered, so a request that has given up on
	// sending was certainly not stored.
	reading   atomic.Bool
	requests  chan *request[V]
	forwarder *forwarder
	buffers   *buffers
	// refused counts the responses other than 200.
	refused atomic.Int64
	// lastLogged is the Unix time of the last log line about a refused request.
	lastLogged atomic.Int64
}

func listen[V any](o options, host source.Host, decode decoder[V]) (*server[V], error) {
	if o.needsToken && o.token == "" {
		return nil, errors.New("httpsource.Token is empty: set a token, or remove the option to accept all clients")
	}
	warnings := slog.NewLogLogger(host.Logger.Handler(), slog.LevelWarn)
	var encryption *tls.Config
	if o.keyStore != "" {
		store, err := certs.Open(certs.Files{KeyStore: o.keyStore}, zerolog.New(warnings.Writer()))
		if err != nil {
			return nil, fmt.Errorf("httpsource.KeyStore: %w", err)
		}
		encryption = store.Server(tls.NoClientCert)
	}
	l, err := net.Listen("tcp", o.address)
	if err != nil {
		return nil, fmt.Errorf("%w: give each process on this machine its own port", err)
	}
	s := &server[V]{options: o, log: host.Logger, decode: decode, id: rand.Text(), proof: rand.Text(), ended: make(chan struct{}),
		requests: make(chan *request[V]), forwarder: newForwarder(host, o.token, encryption), buffers: &buffers{maxBody: o.maxBody}}
	s.position, err = json.Marshal(position{Version: positionVersion, Reader: s.id, Proof: s.proof, Address: o.advertised(l.Addr().(*net.TCPAddr))})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if encryption != nil {
		l = tls.NewListener(l, encryption)
	}
	if !o.needsToken && !o.handlerAuthenticates && !httpguard.IsLoopback(l.Addr().String()) {
		s.log.Warn("every host that reaches this port can send records: set httpsource.Token, or HandlerAuthenticates for a webhook", "address", l.Addr().String())
	}
	s.log.Info("receiving records over HTTP", "address", l.Addr().String())
	guarded := httpguard.ProtectEndpoint(s, l.Addr(), httpguard.Endpoint{Origins: o.origins, AnyHost: o.handlerAuthenticates})
	s.http = &http.Server{Handler: guarded, ErrorLog: warnings,
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: requestTimeout, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10}
	go func() {
		defer close(s.ended)
		if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			host.Warn(fmt.Errorf("the HTTP port has failed: %w: restart the process", err))
		}
	}()
	return s, nil
}

// close gives open requests a moment to send their responses.
func (s *server[V]) close() error {
	err := httpguard.Shutdown(s.http, 2*time.Second)
	<-s.ended
	s.forwarder.transport.CloseIdleConnections()
	return err
}

func (s *server[V]) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a := s.answer(w, r)
	if r.Header.Get(readerHeader) == s.id {
		w.Header().Set(proofHeader, s.proof)
	}
	switch a.status {
	case http.StatusOK:
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintln(w, a.text)
		return
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", "1")
	}
	http.Error(w, a.text, a.status)
	total := s.refused.Add(1)
	now := time.Now().Unix()
	if last := s.lastLogged.Load(); now-last >= 60 && s.lastLogged.CompareAndSwap(last, now) {
		s.log.Warn("a request was refused", "client", r.RemoteAddr, "status", a.status, "reason", a.text, "refused_so_far", total)
	}
}

func (s *server[V]) answer(w http.ResponseWriter, r *http.Request) answer {
	meantFor := r.Header.Get(readerHeader)
	switch {
	case meantFor != "" && meantFor != s.id:
		return noReader // the request was meant for a previous process at this address
	case !s.authorized(r):
		w.Header().Set("WWW-Authenticate", "Bearer")
		return answer{http.StatusUnauthorized, "the token is missing or wrong: send the header Authorization: Bearer TOKEN"}
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		return answer{http.StatusMethodNotAllowed, "send records with POST"}
	}
	memory := &reservation{buffers: s.buffers}
	defer memory.release()
	raw, err := memory.upload(w, r.Body)
	if err != nil {
		return s.unreadable(err, answer{http.StatusRequestTimeout, "the body didn't arrive completely: send the request again"})
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	original := s.original(r, raw)
	switch {
	case s.reading.Load():
		return s.submit(ctx, original, memory)
	case meantFor == "":
		return s.forwarder.forward(ctx, original)
	}
	return noReader // never forward a request twice, to avoid loops
}

// original returns a request as its client sent it, without the headers that the reader doesn't need.
func (s *server[V]) original(r *http.Request, raw []byte) message {
	if r.Header.Get(readerHeader) == s.id {
		return unwrap(r, raw)
	}
	m := message{url: r.URL, host: r.Host, client: r.RemoteAddr, header: r.Header.Clone(), raw: raw}
	if s.needsToken {
		m.header.Del("Authorization")
	}
	if !s.hasHandler {
		maps.DeleteFunc(m.header, func(name string, _ []string) bool { return name != keyHeader && name != encodingHeader })
	}
	return m
}

// unreadable returns the answer for an error from reading a body. fallback is for errors that aren't caused by a limit.
func (s *server[V]) unreadable(err error, fallback answer) answer {
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return answer{http.StatusRequestEntityTooLarge, fmt.Sprintf("the body has more than %d bytes: split it, or raise httpsource.MaxBody", s.maxBody)}
	}
	if errors.Is(err, errBuffersFull) {
		return overloaded
	}
	return fallback
}

func (s *server[V]) authorized(r *http.Request) bool {
	expected := s.token
	if r.Header.Get(readerHeader) == s.id {
		expected = forwardingToken(s.token, s.proof)
	}
	return !s.needsToken || httpguard.HasToken(r, expected)
}

// submit decodes a request, passes it to Source.Read, and waits for the commit. It is the only way to Source.Read, so
// forwarded requests reach the handler too.
func (s *server[V]) submit(ctx context.Context, m message, memory *reservation) answer {
	body := m.raw
	switch encoding := strings.ToLower(strings.Join(m.header.Values(encodingHeader), ",")); encoding {
	case "", "identity":
	case "gzip", "x-gzip":
		var err error
		body, err = memory.gunzip(m.raw)
		if err != nil {
			return s.unreadable(err, answer{http.StatusBadRequest, fmt.Sprintf("the body isn't valid gzip: %v", err)})
		}
	default:
		return answer{http.StatusUnsupportedMediaType, fmt.Sprintf("the encoding %.50q isn't supported: use gzip, or don't compress the body", encoding)}
	}
	r, err := s.decode(m.request(ctx), body)
	if err != nil {
		return s.refusal(err)
	}
	select {
	case s.requests <- r:
	case <-time.After(s.queueTime):
		return overloaded
	case <-ctx.Done():
		return overloaded
	}
	select {
	case a := <-r.done:
		return a
	case <-ctx.Done():
		return outcomeUnknown
	}
}

// gather returns a request together with the others that are waiting.
func (s *server[V]) gather(first *request[V]) []*request[V] {
	batch := []*request[V]{first}
	for len(batch) < maxBatch {
		select {
		case r := <-s.requests:
			batch = append(batch, r)
		default:
			return batch
		}
	}
	return batch
}
