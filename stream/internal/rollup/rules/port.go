package rules

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/stream/program"
)

// port is the endpoint that receives samples. It has its own cluster connections, so reloading the rules doesn't
// interrupt requests.
type port struct {
	changes          chan *setup
	handler          atomic.Pointer[http.ServeMux]
	samples, passing metrics.Writer
	receiver         *metrics.Receiver
	// hasPassed is set if pass-through has been enabled at some point, including shortly before this process started.
	hasPassed bool
	// retire stops the current receiver's background work.
	retire func()
	// disk is nil until serve has started.
	disk atomic.Pointer[disk]
}

// setup pairs a rules file with the scrape page that serves its results.
type setup struct {
	*File
	latest metrics.Page
}

func newPort() *port { return &port{changes: make(chan *setup), retire: func() {}} }

// changeWhenReady switches the port to a new rules file once the rules are running. If the deploy is refused, the
// port keeps the previous file and senders are unaffected.
func (p *port) changeWhenReady(ctx context.Context, r *program.Running, s *setup) error {
	r.App.AddCheck(p.problems)
	if err := r.AwaitReady(ctx); err != nil {
		return err
	}
	select {
	case p.changes <- s:
	case <-ctx.Done():
	}
	return nil
}

// problems reports that the port is about to refuse samples.
func (p *port) problems() []status.Problem {
	if d := p.disk.Load(); d != nil && d.nearlyFull.Load() {
		const detail = "the rollup's topics have reached 90% of samples.max_bytes, and senders will be refused at the limit"
		return []status.Problem{{Kind: status.OutOfSpace, Subject: "samples.max_bytes", Detail: detail}}
	}
	return nil
}

// serve accepts samples until ctx is done. current is the initial configuration.
func (p *port) serve(ctx context.Context, r *program.Running, current *setup) error {
	writer, err := stream.NewWriter(r.Config, current.samples())
	if err != nil {
		return err
	}
	defer writer.Close()
	passing, err := stream.NewWriter(r.Config, current.passing())
	if err != nil {
		return err
	}
	defer passing.Close()
	disk, err := newDisk(r.Config, current.File)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p.disk.Store(disk)
	defer background.Go(ctx, disk.run)()
	p.samples = limited{writer, disk}
	p.passing = limited{passing, disk}
	// Use a separate receiver just to serve the connections. If the first real receiver served them, its series would
	// stay in memory after a reload.
	server, err := metrics.NewReceiver(p.samples, metrics.Config{KeyStore: current.receiver.KeyStore, Logger: r.Config.Logger})
	if err != nil {
		return err
	}
	warn := func(err error) {
		if err != nil && ctx.Err() == nil {
			r.Config.Logger.Warn().Err(err).Msg("series that stop passing through after a restart may not receive stale markers, " +
				"so they may appear in queries for five more minutes")
		}
	}
	p.receiver, err = p.predecessor(ctx, disk.client, current.File)
	p.hasPassed = p.receiver != nil
	warn(err)
	l, err := net.Listen("tcp", current.listen)
	if err != nil {
		return fmt.Errorf("%w: choose another address for receive.listen", err)
	}
	defer l.Close()
	defer func() { p.retire() }()
	if err := p.follow(ctx, r, current, l.Addr()); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() {
		ended <- server.Serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) { p.handler.Load().ServeHTTP(w, request) }))
	}()
	for {
		select {
		case err := <-ended:
			return err
		case next := <-p.changes:
			if next != current {
				current = next
				disk.file.Store(current.File)
				if err := p.follow(ctx, r, current, l.Addr()); err != nil {
					return err
				}
			}
			warn(current.notePassing(ctx, disk.client))
		}
	}
}

// follow creates a receiver for s and routes all further requests to it.
func (p *port) follow(ctx context.Context, r *program.Running, s *setup, address net.Addr) error {
	config := s.receiver
	config.Rollup = s.rollup
	config.Logger = r.Config.Logger
	config.Metrics = replacing{r.Config.Metrics}
	config.MemoryBytes = r.Config.MemoryBytes
	p.hasPassed = p.hasPassed || s.passes()
	if p.hasPassed && len(s.remotes) > 0 {
		config.Pass.Writer = p.passing
	}
	receiver, err := metrics.NewReceiver(p.samples, config)
	if err != nil {
		return err
	}
	if p.receiver != nil {
		receiver.TakeOver(p.receiver)
	}
	p.receiver = receiver
	p.retire()
	p.retire = background.Go(ctx, receiver.ReportIdle)
	url := "http://" + address.String()
	mux := receiver.Handler()
	if config.KeyStore != "" {
		url = "https://" + address.String()
	}
	if s.page {
		mux.Handle("GET /rollups", receiver.Guard(&s.latest))
	}
	if p.handler.Swap(mux) == nil {
		fmt.Fprintf(r.Stdout, "Send Prometheus remote write to %s/api/v1/write\nSend OTLP/HTTP to %[1]s/v1/metrics\nSend OTLP over gRPC to %[1]s\n", url)
		if s.page {
			fmt.Fprintf(r.Stdout, "Scrape the results at %s/rollups\n", url)
		}
	}
	if tcp, ok := address.(*net.TCPAddr); ok && !tcp.IP.IsLoopback() && config.Token == "" {
		config.Logger.Warn().Stringer("address", address).Msg("any host that can reach this port can send samples: set receive.token")
	}
	return nil
}

// replacing is a Registerer that replaces any existing metrics with the same names.
type replacing struct{ prometheus.Registerer }

func (r replacing) Register(c prometheus.Collector) error {
	r.Unregister(c)
	return r.Registerer.Register(c)
}
