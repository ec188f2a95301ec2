package client

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// suspectAfter is how long a broker may be silent before the client asks the other brokers about it.
	suspectAfter = 2 * time.Second
	// suspectGrace is how long a silent broker has left to answer a roll call after another broker has answered.
	suspectGrace = 500 * time.Millisecond
	// longestSuspectPause limits the pause between roll calls, which grows while the cluster keeps listing a silent broker.
	longestSuspectPause = 10 * time.Second
	// longestCut limits how long the client keeps probing a hung address, which may have been retired for good.
	longestCut = time.Hour
)

// errHangs is the reason why a connection to a hung broker is refused.
var errHangs = errors.New("the broker does not answer, and the cluster does not list it")

// hangWatch makes a hung broker look like a killed one: it closes the broker's connections and refuses new ones.
//
// kgo recovers quickly from a refused connection. But after a timeout it redials the same coordinator, and its lookups never
// stop rotating through the bootstrap addresses. Each such attempt takes up to 20 s, which outlasts sessions and transactions.
//
// Silence alone proves nothing, because the cluster may be slow or this process may have been suspended. So silence only starts
// a roll call. An address is cut off if it misses the roll call, other brokers answer, and none of them lists the address.
// From then on only a background request waits for the broker, and its answer ends the cut. A broker that still answers
// Metadata requests is never cut off.
type hangWatch struct {
	client *Client
	ctx    context.Context // ends when the client closes
	// calling is a semaphore that allows one roll call at a time. Each roll call probes every broker, so the goroutines
	// queued behind it often no longer need their own.
	calling chan struct{}

	mu       sync.Mutex
	silences map[string]*silence // by address
}

// silence is a period of waiting for a broker. It starts with a request or connection attempt, and ends with the next
// answer from the same address.
type silence struct {
	since time.Time
	timer *time.Timer // calls investigate if the silence lasts for suspectAfter
}

var (
	_ kgo.HookBrokerWrite = (*hangWatch)(nil)
	_ kgo.HookBrokerRead  = (*hangWatch)(nil)
)

func newHangWatch(ctx context.Context, c *Client) *hangWatch {
	return &hangWatch{client: c, ctx: ctx, calling: make(chan struct{}, 1), silences: map[string]*silence{}}
}

// guard returns a dialer whose connections the watch can cut off.
func (w *hangWatch) guard(dial Dialer) Dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if l := w.client.switchboard.line(address); !l.isCut() {
			w.expect(address)
			conn, err := l.dial(ctx, dial, network, address)
			if err == nil {
				return conn, nil // not an answer yet: the kernel also accepts connections for a frozen process
			}
			if !l.isCut() {
				w.observe(address, err)
				return nil, err
			}
		}
		// Report this as a dial error, because no other error makes kgo look up the coordinator again.
		return nil, &net.OpError{Op: "dial", Net: network + " " + address, Err: errHangs}
	}
}

// OnBrokerWrite implements [kgo.HookBrokerWrite].
func (w *hangWatch) OnBrokerWrite(broker kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	switch kmsg.Key(key) {
	case kmsg.Fetch, kmsg.JoinGroup, kmsg.SyncGroup: // even healthy brokers hold these requests, so don't time them
	default:
		w.expect(hostPort(broker.Host, broker.Port))
	}
}

// OnBrokerRead implements [kgo.HookBrokerRead].
func (w *hangWatch) OnBrokerRead(broker kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error) {
	w.observe(hostPort(broker.Host, broker.Port), err)
}

func hostPort(host string, port int32) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }

// expect records that the client is waiting for an answer from address.
func (w *hangWatch) expect(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.silences[address] == nil {
		s := &silence{since: time.Now()}
		s.timer = time.AfterFunc(suspectAfter, func() { w.investigate(address, s) })
		w.silences[address] = s
	}
}

// observe records the outcome of a request. A refused connection counts as an answer, because it keeps nobody waiting.
func (w *hangWatch) observe(address string, err error) {
	if err == nil || !isUnanswered(err) {
		w.endSilence(address)
	}
}

func (w *hangWatch) endSilence(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.silences[address]; s != nil {
		s.timer.Stop()
		delete(w.silences, address)
	}
}

// isUnanswered reports whether an error means that nothing came back from the broker's machine, not even a refusal.
func isUnanswered(err error) bool {
	if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
		return true
	}
	_, unresolved := errors.AsType[*net.DNSError](err)
	causes := []error{context.Canceled, kgo.ErrClientClosed, net.ErrClosed, io.ErrClosedPipe, syscall.EHOSTUNREACH, syscall.ENETUNREACH}
	return unresolved || slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// IsSilent reports whether a broker neither answers nor refuses a connection within two seconds, like a machine without
// power. It also returns true if the broker can't be called, because Kafka before 4.0 hides a failed broker's address.
func (c *Client) IsSilent(ctx context.Context, broker int32) bool {
	ctx, cancel := context.WithTimeout(ctx, SilentAfter)
	defer cancel()
	address := c.metadata.address(broker)
	if address == "" {
		brokers, err := c.Brokers(ctx)
		i := slices.IndexFunc(brokers, func(b BrokerInfo) bool { return b.ID == broker })
		if err != nil || i < 0 {
			return true
		}
		address = brokers[i].Address
	}
	_, err := c.callAddress(ctx, address)
	return IsSilence(err)
}

// SilentAfter is how long a call waits before the broker counts as silent.
const SilentAfter = suspectAfter

// IsSilence reports whether a call to a broker has failed without being refused.
//
// No other error proves that producers have noticed the failure. For example, a proxy closes new connections to a dead
// broker, while the producers' connections still hang.
func IsSilence(err error) bool {
	return err != nil && !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ECONNRESET)
}

// lasts reports whether a silence still needs watching.
func (w *hangWatch) lasts(address string, s *silence) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.silences[address] == s && w.ctx.Err() == nil
}

// investigate repeats the roll call until the broker answers or the cluster drops it.
func (w *hangWatch) investigate(address string, s *silence) {
	for w.lasts(address, s) {
		if w.isDropped(address, s) {
			w.cutOff(address)
			return
		}
		w.client.sleep(w.ctx, min(time.Since(s.since)/10, longestSuspectPause))
	}
}

// isDropped probes all brokers, and reports whether the silent address is still unresponsive and no longer listed by
// the others.
func (w *hangWatch) isDropped(address string, s *silence) bool {
	w.calling <- struct{}{}
	defer func() { <-w.calling }()
	if !w.lasts(address, s) {
		return false
	}
	c := w.client
	result, err := c.callAll(w.ctx, slices.Concat([]string{address}, c.cfg.Bootstrap, c.metadata.allAddresses()), suspectGrace)
	if err != nil {
		return false // no broker answers, so there is no better one to turn to
	}
	listed := slices.Collect(maps.Values(result.brokers))
	return len(listed) > 0 && !slices.Contains(listed, address) && !result.present[address] && w.lasts(address, s)
}

// cutOff keeps requests away from an address, until the broker no longer hangs or longestCut has passed.
func (w *hangWatch) cutOff(address string) {
	c := w.client
	c.log.Warn().Str("broker", address).Msg("a broker does not answer and the cluster does not list it; " +
		"using the other brokers until it answers again")
	c.switchboard.line(address).cut()
	defer c.switchboard.restore(address)
	for began := time.Now(); time.Since(began) < longestCut; {
		if _, err := c.callAddress(w.ctx, address); !isUnanswered(err) && w.ctx.Err() == nil {
			c.log.Info().Str("broker", address).Msg("the broker no longer hangs")
			return
		}
		if !c.sleep(w.ctx, suspectGrace) {
			return
		}
	}
	w.endSilence(address) // the next request to the address, if there is one, starts a new investigation
}
