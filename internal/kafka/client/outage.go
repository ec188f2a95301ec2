package client

import (
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"
)

// An outage is logged after outageNotice and then at every outageInterval.
const (
	outageNotice   = 2 * time.Second
	outageInterval = 30 * time.Second
)

// outage is a kgo hook that logs when all brokers become unreachable, and when they recover.
type outage struct {
	log       zerolog.Logger
	bootstrap []string

	mu    sync.Mutex
	since time.Time // time of the first failure since the last response, or zero
	told  time.Time // time of the last log line
}

var (
	_ kgo.HookBrokerConnect = (*outage)(nil)
	_ kgo.HookBrokerRead    = (*outage)(nil)
)

// OnBrokerConnect implements [kgo.HookBrokerConnect]. A new connection does not end an outage, because a proxy
// may have accepted it.
func (o *outage) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err != nil {
		o.failed(err, time.Now())
	}
}

// OnBrokerRead implements [kgo.HookBrokerRead].
func (o *outage) OnBrokerRead(_ kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error) {
	if err != nil {
		o.failed(err, time.Now())
		return
	}
	o.answered(time.Now())
}

func (o *outage) failed(err error, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since.IsZero() {
		o.since = now
	}
	if now.Sub(o.since) < outageNotice || now.Sub(o.told) < outageInterval {
		return
	}
	o.told = now
	o.log.Warn().Err(err).Strs("bootstrap", o.bootstrap).Stringer("for", now.Sub(o.since).Round(time.Millisecond)).Msg("no broker answers, waiting")
}

func (o *outage) answered(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.told.IsZero() {
		o.log.Info().Stringer("after", now.Sub(o.since).Round(time.Millisecond)).Msg("brokers answer again")
	}
	o.since = time.Time{}
	o.told = time.Time{}
}
