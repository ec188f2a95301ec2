package httpsource

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/leatlog/leat/topology/source"
)

const (
	positionVersion = 1
	// readerHeader holds the ID of the server that a forwarded request is meant for.
	readerHeader = "Leat-Reader"
	// proofHeader carries the server's secret (see position.Proof) in the response to a forwarded request.
	proofHeader = "Leat-Proof"
	// lookupInterval is the minimum time between two lookups of the process that runs Source.Read.
	lookupInterval = 250 * time.Millisecond
)

// position is the source's stored position. It identifies the process that runs Source.Read, called the reader, so
// that other processes can forward their requests to it.
type position struct {
	Version int    `json:"http"`
	Reader  string `json:"reader"`
	Address string `json:"address"`
	// Proof is a random secret that never appears in a request. So a program that takes over a dead reader's address can't
	// answer in the reader's name.
	Proof string `json:"proof"`
}

// forwardingToken replaces the user's token in a forwarded request. Only the server with this proof accepts it.
func forwardingToken(token, proof string) string {
	mac := hmac.New(sha256.New, []byte(proof))
	mac.Write([]byte(token))
	return hex.EncodeToString(mac.Sum(nil))
}

func decodePosition(data []byte) (p position, err error) {
	if data != nil && (json.Unmarshal(data, &p) != nil || p.Version != positionVersion) {
		return p, fmt.Errorf("%w: it was stored by another kind of source, or by a newer version of Leat", source.ErrCannotResume)
	}
	return p, nil
}

// advertised returns the address at which other processes reach a listener.
func (o options) advertised(listening *net.TCPAddr) string {
	if o.advertise != "" {
		return o.advertise
	}
	own := *listening
	if own.IP.IsUnspecified() {
		own.IP = net.IPv4(127, 0, 0, 1)
		addresses, _ := net.InterfaceAddrs() // on error, use loopback; if forwarding then fails, its error suggests Advertise
		for _, address := range addresses {
			if network, ok := address.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
				own.IP = network.IP
				break
			}
		}
	}
	return own.String()
}

// forwarder sends requests to the process that runs Source.Read.
type forwarder struct {
	host          source.Host
	scheme, token string
	transport     *http.Transport

	mu sync.Mutex
	// reader and err cache the last lookup. They are reused until a request fails, which clears trusted.
	reader   position
	err      error
	lookedUp time.Time
	trusted  bool
}

// newForwarder returns a forwarder. encryption is the TLS configuration of this process's server, or nil.
func newForwarder(host source.Host, token string, encryption *tls.Config) *forwarder {
	f := &forwarder{host: host, scheme: "http", token: token, transport: &http.Transport{
		DialContext: (&net.Dialer{Timeout: 5 * time.Second}).DialContext, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute,
	}}
	if encryption == nil {
		return f
	}
	f.scheme = "https"
	// The certificate names the load balancer and not the process. So instead of checking names, require our own certificate.
	f.transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(peer tls.ConnectionState) error {
		own, err := encryption.GetConfigForClient(nil)
		if err == nil && !own.Certificates[0].Leaf.Equal(peer.PeerCertificates[0]) {
			return errors.New("it has a different certificate than this process")
		}
		return err
	}}
	return f
}

func (f *forwarder) lookUp(ctx context.Context) (position, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.trusted && time.Since(f.lookedUp) > lookupInterval {
		var data []byte
		data, f.err = f.host.Position(ctx)
		if f.err == nil {
			f.reader, f.err = decodePosition(data)
		}
		f.lookedUp = time.Now()
		f.trusted = f.err == nil
	}
	return f.reader, f.err
}

func (f *forwarder) forward(ctx context.Context, m message) answer {
	a := noReader
	reader, err := f.lookUp(ctx)
	if err != nil {
		a.text += fmt.Sprintf(" (%v)", err)
	} else if reader.Address != "" {
		if a, err = f.send(ctx, reader, m); err != nil {
			a = outcomeUnknown
			a.text += fmt.Sprintf(" (forwarding to %s failed: %v; if this persists, check httpsource.Advertise)", reader.Address, err)
		}
	}
	if a.status == http.StatusServiceUnavailable || a.status == http.StatusTooManyRequests {
		f.mu.Lock()
		f.trusted = false
		f.mu.Unlock()
	}
	return a
}

func (f *forwarder) send(ctx context.Context, reader position, m message) (answer, error) {
	r, err := m.wrap(ctx, f.scheme+"://"+reader.Address)
	if err != nil {
		return answer{}, err
	}
	r.Header.Set(readerHeader, reader.Reader)
	r.Header.Set("Authorization", "Bearer "+forwardingToken(f.token, reader.Proof))
	response, err := f.transport.RoundTrip(r)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()
	if proof := response.Header.Get(proofHeader); proof == "" || proof != reader.Proof {
		return answer{}, errors.New("a different process has answered")
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	return answer{response.StatusCode, string(bytes.TrimSpace(text))}, err
}
