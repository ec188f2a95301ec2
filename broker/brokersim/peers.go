package brokersim

import (
	"context"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/node"
)

var _ node.Network = (*process)(nil)

// fetchTimeout is the timeout for a follower's fetch.
const fetchTimeout = 2 * time.Second

// Ask implements node.Network.
func (p *process) Ask(to int32, request kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	return p.request(to, kmsg.NameForKey(request.Key()), request, timeout)
}

// Fetch implements node.Network.
func (p *process) Fetch(_ context.Context, from int32, lane string, request kmsg.Request) (kmsg.Response, error) {
	if c := p.node.c; c.withholding == c.nodes[from] {
		c.s.Sleep(100 * time.Millisecond)
		return nil, ErrUnreachable
	}
	return p.request(from, lane, request, fetchTimeout)
}

func (p *process) request(to int32, lane string, request kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	c := p.node.c
	request.SetVersion(request.MaxVersion())
	if r, ok := request.(*kmsg.FetchRequest); ok {
		r.SetVersion(18)
	}
	return c.net.wait(stream{p.node.id, to, lane}, peerListener{c.nodes[to], p}, true, request, timeout)
}

// peerListener is a node's inter-node listener, as seen by one connecting process.
type peerListener struct {
	*machine
	dialer *process
}

// serve implements server.
func (l peerListener) serve(from address, frame []byte, internal bool, reply func([]byte)) {
	if l.accepts(l.dialer) {
		l.machine.serve(from, frame, internal, reply)
	}
}

// probeTimeout bounds an attempt to connect.
const probeTimeout = 500 * time.Millisecond

// Probe implements node.Network.
func (p *process) Probe(to int32) error {
	c := p.node.c
	err := ErrUnreachable
	c.stats.BrokersProbed++
	c.s.Park(func(wake func()) {
		c.outside.After(probeTimeout, wake)
		c.net.send(p.node.id, to, func([]byte) {
			answer := func(result error) {
				c.net.send(to, p.node.id, func([]byte) {
					err = result
					wake()
				}, nil)
			}
			if l := c.nodes[to].alive(); l != nil {
				l.do(func() { answer(nil) })
			} else {
				answer(syscall.ECONNREFUSED)
			}
		}, nil)
	})
	return err
}
