package client_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

const frozenAddress = "frozen:9092"

// frozenCluster has a healthy broker and a frozen one, which coordinates all groups until the cluster drops it.
type frozenCluster struct {
	healthy string
	dropped atomic.Bool
	// refusal holds the error with which dialing the frozen broker fails, if any.
	refusal atomic.Pointer[error]
	frozen  context.Context
	thaw    context.CancelFunc
	// dials counts the connections to the frozen broker, and warnings the client's warnings that name it.
	dials, warnings atomic.Int32
}

func startFrozenCluster(t *testing.T) *frozenCluster {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	t.Cleanup(fake.Close)
	f := &frozenCluster{healthy: fake.ListenAddrs()[0]}
	f.frozen, f.thaw = context.WithCancel(t.Context())
	healthy := netip.MustParseAddrPort(f.healthy)
	fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		switch resp := req.ResponseKind().(type) {
		case *kmsg.MetadataResponse:
			resp.Brokers = []kmsg.MetadataResponseBroker{
				{NodeID: 0, Host: healthy.Addr().String(), Port: int32(healthy.Port())},
				{NodeID: 1, Host: "frozen", Port: 9092},
			}
			return resp, nil, !f.dropped.Load()
		case *kmsg.FindCoordinatorResponse:
			resp.Coordinators = []kmsg.FindCoordinatorResponseCoordinator{{Key: "g", NodeID: 1}}
			return resp, nil, !f.dropped.Load()
		}
		return nil, nil, false
	})
	return f
}

func (f *frozenCluster) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if err := f.refusal.Load(); address == frozenAddress && err != nil {
		return nil, &net.OpError{Op: "dial", Err: *err}
	}
	if address != frozenAddress || f.frozen.Err() != nil {
		return new(net.Dialer).DialContext(ctx, network, f.healthy)
	}
	f.dials.Add(1)
	near, far := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	context.AfterFunc(f.frozen, func() { far.Close() })
	return near, nil
}

// Write receives the client's log.
func (f *frozenCluster) Write(line []byte) (int, error) {
	if strings.Contains(string(line), `"broker":"`+frozenAddress) {
		f.warnings.Add(1)
	}
	return len(line), nil
}

func (f *frozenCluster) connect(t *testing.T, bootstrap ...string) *client.Client {
	c, err := client.New(client.Config{Bootstrap: bootstrap, Dialer: f.dial, Logger: zerolog.New(f).Level(zerolog.WarnLevel)})
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestFrozenBrokerIsAvoidedOnceTheClusterDropsIt(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	f := startFrozenCluster(t)
	c := f.connect(t, f.healthy, frozenAddress)
	var answered atomic.Bool
	go func() {
		for t.Context().Err() == nil && !answered.Load() {
			_, err := c.Request(t.Context(), &kmsg.HeartbeatRequest{Group: "g"})
			answered.Store(err == nil)
		}
	}()
	await.True(t, "a second roll call", func() bool { return f.dials.Load() >= 3 })
	if f.warnings.Load() > 0 {
		t.Fatal("the client has given up on a broker that the cluster still lists")
	}

	f.dropped.Store(true)
	await.True(t, "a warning that names the broker", func() bool { return f.warnings.Load() > 0 })
	await.True(t, "an answer from the new coordinator", answered.Load)
	const secondSeed = -1<<31 + 1 // kgo numbers the bootstrap addresses from the least int32
	askSeed := func() error {
		_, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c.Broker(secondSeed))
		return err
	}
	await.True(t, "a refusal instead of a timeout", func() bool {
		err := askSeed()
		return err != nil && strings.Contains(err.Error(), "the cluster does not list it")
	})

	f.thaw()
	await.True(t, "an answer from the thawed broker", func() bool { return askSeed() == nil })
}

func TestOnlyKnownBrokerIsAwaited(t *testing.T) {
	t.Parallel()
	f := startFrozenCluster(t)
	f.dropped.Store(true)
	c := f.connect(t, frozenAddress)
	c.Outlast()
	reached := make(chan error, 1)
	go func() { reached <- c.Reach(t.Context()) }()
	await.True(t, "a roll call", func() bool { return f.dials.Load() >= 2 })
	if f.warnings.Load() > 0 {
		t.Error("the client has given up on its only broker")
	}
	f.thaw()
	must(t, <-reached)
}

func TestOnlyAnUnansweredBrokerIsSilent(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	f := startFrozenCluster(t)
	c := f.connect(t, f.healthy)
	_, err := c.Topics(t.Context())
	must(t, err)
	if !c.IsSilent(t.Context(), 1) {
		t.Error("the frozen broker isn't silent")
	}
	if !c.IsSilent(t.Context(), 7) {
		t.Error("a broker that can't be called isn't silent")
	}
	f.thaw()
	await.True(t, "the thawed broker isn't silent", func() bool { return !c.IsSilent(t.Context(), 1) })
	for _, err := range []error{&net.DNSError{IsNotFound: true}, syscall.ENETUNREACH, io.EOF} {
		f.refusal.Store(&err)
		if !c.IsSilent(t.Context(), 1) {
			t.Errorf("%#v counts as an answer", err)
		}
	}
	f.refusal.Store(new(error(syscall.ECONNREFUSED)))
	await.True(t, "a broker that refuses connections isn't silent", func() bool { return !c.IsSilent(t.Context(), 1) })
}
