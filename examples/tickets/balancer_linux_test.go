package main

import (
	"context"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// balancer is a load balancer that never repeats a failed request. Each failure fails the test.
type balancer struct {
	t *testing.T
	// routing is read-locked until a request reaches its process. So once remove returns, no request is still in flight
	// to that process. In Kubernetes, a preStop hook serves this purpose.
	routing sync.RWMutex
	ready   []string

	// cutShort counts the saga waits that were interrupted by a stopping process.
	requests, cutShort atomic.Int64
	// While expectsOutage is set, failed requests are only counted, and their callers repeat them.
	expectsOutage atomic.Bool
	failures      atomic.Int64
	// pace is each caller's pause before a request.
	pace time.Duration
}

func (b *balancer) add(address string) {
	b.routing.Lock()
	defer b.routing.Unlock()
	b.ready = append(b.ready, address)
}

func (b *balancer) remove(address string) {
	b.routing.Lock()
	defer b.routing.Unlock()
	b.ready = slices.DeleteFunc(b.ready, func(other string) bool { return other == address })
}

func (b *balancer) addresses() []string {
	b.routing.RLock()
	defer b.routing.RUnlock()
	return slices.Clone(b.ready)
}

// call sends a request with a deadline of 30 seconds. served is false if no process is ready, as during the rescale.
func (b *balancer) call(line, id, body string) (status int, answer string, served bool) {
	time.Sleep(b.pace)
	began := time.Now()
	ctx, cancel := context.WithTimeout(b.t.Context(), 30*time.Second)
	defer cancel()
	address, status, answer := b.forward(ctx, line, id, body)
	// A stopping process answers a long wait for a saga with 202 and the current state. The wait then continues elsewhere,
	// within the same deadline.
	for status == http.StatusAccepted && !slices.Contains(b.addresses(), address) {
		b.cutShort.Add(1)
		address, status, answer = b.forward(ctx, line, id, body)
	}
	if address == "" {
		return 0, "", false
	}
	b.requests.Add(1)
	if isTemporary(status) && b.expectsOutage.Load() {
		b.failures.Add(1)
		return 0, "", false
	}
	if took := time.Since(began); took > 5*time.Second {
		b.t.Logf("%s %s took %v", began.Format(time.TimeOnly), line, took.Round(time.Second))
	}
	if !isFinal(status) && b.t.Context().Err() == nil {
		b.t.Errorf("%s %s at %s: status %d after %v: %s", began.Format(time.TimeOnly), line, address, status, time.Since(began), answer)
	}
	return status, answer, true
}

// forward sends a request to a random ready process. address is "" if there is none.
func (b *balancer) forward(ctx context.Context, line, id, body string) (address string, status int, answer string) {
	b.routing.RLock()
	arrived := sync.OnceFunc(b.routing.RUnlock)
	defer arrived()
	if len(b.ready) == 0 {
		return "", 0, ""
	}
	address = b.ready[rand.IntN(len(b.ready))]
	attempts := 0
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { attempts++ },
		Got1xxResponse: func(int, textproto.MIMEHeader) error {
			arrived()
			return nil
		},
	})
	status, answer = request(ctx, address, line, id, body)
	if attempts > 1 && !b.expectsOutage.Load() {
		b.t.Errorf("%s at %s: the connection broke, and net/http repeated the request", line, address)
	}
	return address, status, answer
}
