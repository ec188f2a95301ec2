package metrics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/net/http/httpguts"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// RemoteWriteOption configures [RemoteWrite] and [Forward].
type RemoteWriteOption func(*remoteTarget)

// Header adds a header, such as Authorization, to each request. If you set X-Scope-OrgID, all samples are sent to
// that tenant, and samples from other tenants keep their __tenant__ label.
func Header(name, value string) RemoteWriteOption {
	return func(t *remoteTarget) { t.header.Add(name, value) }
}

// HTTPClient sets the HTTP client, for example to configure TLS or to use a client from
// github.com/prometheus/common/config. The sink never follows redirects.
func HTTPClient(c *http.Client) RemoteWriteOption { return func(t *remoteTarget) { t.client = c } }

// AwaitResults tells [Forward] that a rollup sends its results to the same server. When senders deliver a backlog,
// the sink will wait out the rollup's grace period. Otherwise the forwarded samples could run so far ahead that the
// server would reject the rollup's results as too old.
func AwaitResults(config rollup.Config) RemoteWriteOption {
	const closingTime = 7 * time.Second
	grace := cmp.Or(config.Grace, metric.DefaultGrace)
	return func(t *remoteTarget) { t.order.Delay = min(grace+grace/4+closingTime, lead/2) }
}

// lead is how far in sample time one partition may run ahead of the others. By default, Prometheus accepts samples up
// to an hour older than its newest one, so this leaves 55 minutes for senders that lag.
const lead = 5 * time.Minute

// RemoteWrite returns a target for topology.Stream.ToSink that sends samples using remote write 1.0, which
// Prometheus, VictoriaMetrics, Thanos and Mimir accept. The URL may include a user name and password.
//
// Each series' samples are sent in order. A backlog is sent in time order, to within five minutes, across all of an
// app's sinks that share an address, headers and HTTP client. If a response is lost, the sink works out which samples
// the server has stored, and sends the rest.
//
// Failures are handled as follows:
//
//   - Statuses 400, 409 and 422 trigger the sink's error policy for the rejected sample. So does a 500 response that
//     blames a histogram or a sample's age. A server will never accept a sample that is too old, so use
//     topology.OnError with Skip or DeadLetter.
//   - Rejected samples that are marked rollup.Sample.Recomputed are logged and skipped.
//   - After status 413, the request is split.
//   - All other failures, such as a wrong password, are retried, honoring the Retry-After header.
//
// A sample's __tenant__ label is sent as the X-Scope-OrgID header. If the server ignores this header, use
// [TenantLabel].
func RemoteWrite(address string, opts ...RemoteWriteOption) sink.Target[string, rollup.Sample] {
	return sampleTarget{newRemoteTarget(address, opts)}
}

type sampleTarget struct{ *remoteTarget }

// Write implements sink.Target.
func (t sampleTarget) Write(ctx context.Context, b sink.Batch[string, rollup.Sample]) error {
	return t.write(ctx, span{b.Partition, b.From, b.To, len(b.Records), b.Repeated}, outgoingOf(b.Records))
}

func outgoingOf(records []sink.Record[string, rollup.Sample]) []outgoing {
	samples := make([]outgoing, 0, len(records))
	for i := range records {
		if r := &records[i]; !r.Null {
			samples = append(samples, outgoing{Sample: r.Value, place: place{offset: r.Offset}})
		}
	}
	return samples
}

// Forward returns a target that sends pass-through samples (see Config.Pass) to a server. It works like
// [RemoteWrite], except that each record holds many samples:
//
//	t.From(passed).ToSink("forward", metrics.Forward(url, metrics.AwaitResults(config)), topology.OnError(topology.Skip()))
//
// If the server rejects some of a record's samples, the sink finds them by repeatedly splitting the request in half,
// and delivers the rest. The error policy then applies to the record, and the error reports how many samples were
// rejected.
//
// This search is limited to about ten requests per second in each partition. Beyond that rate, the sink stops
// splitting, and drops the good samples in a rejected request along with the bad ones. Those samples all reached the
// receiver in one request, which their sender would also have dropped if the server had rejected it.
func Forward(address string, opts ...RemoteWriteOption) sink.Target[string, rollup.Batch] {
	t := newRemoteTarget(address, opts)
	t.hasSuspects = true
	return batchTarget{t}
}

type batchTarget struct{ *remoteTarget }

// Write implements sink.Target.
func (t batchTarget) Write(ctx context.Context, b sink.Batch[string, rollup.Batch]) error {
	count := 0
	for i := range b.Records {
		count += len(metric.ContentsOf(&b.Records[i].Value).Points)
	}
	samples := make([]outgoing, 0, count)
	for _, r := range b.Records {
		for i, p := range metric.ContentsOf(&r.Value).Points {
			if p.Labels == "" {
				return errors.New("a sample has no labels: give Forward the topic of Config.Pass, not the rollup's input topic")
			}
			s := rollup.Sample{Labels: rollup.Labels(p.Labels), Time: time.UnixMilli(p.Time), Value: p.Value, Histogram: (*rollup.Histogram)(p.Histogram), Stale: metric.IsStale(p.Value)}
			samples = append(samples, outgoing{s, place{r.Offset, i}, xxhash.Sum64String(string(p.Labels))})
		}
	}
	return t.write(ctx, span{b.Partition, b.From, b.To, len(b.Records), b.Repeated}, samples)
}

// remoteTarget is the remote write client shared by [RemoteWrite] and [Forward].
type remoteTarget struct {
	url     string
	client  *http.Client
	header  http.Header
	tenants tenants
	order   sink.Order
	// hasSuspects makes the target send repeatedly rejected series in separate requests. See [suspects].
	hasSuspects bool

	mu         sync.Mutex
	partitions map[sink.Partition]progress
}

func newRemoteTarget(address string, opts []RemoteWriteOption) *remoteTarget {
	t := &remoteTarget{url: address, client: http.DefaultClient, header: http.Header{}, partitions: map[sink.Partition]progress{}}
	t.header.Set("Content-Type", protobufType)
	t.header.Set("Content-Encoding", "snappy")
	t.header.Set("X-Prometheus-Remote-Write-Version", "0.1.0")
	t.header.Set("User-Agent", "leat")
	for _, o := range opts {
		o(t)
	}
	t.order.Lead = lead
	t.order.Server = fmt.Sprintf("%s %v %p", address, t.header, t.client) // different credentials may select a different tenant
	client := *t.client
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // a redirect to a login page would look like success
	t.client = &client
	t.tenants.fixed = t.header.Get(tenantHeader)
	return t
}

// Validate lets Topology.Build report an invalid address or header. The errors omit the values, which may contain
// secrets.
func (t *remoteTarget) Validate() error {
	u, err := url.Parse(t.url)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" {
		return errors.New("the address for remote write is not a URL: use one like http://localhost:9090 with a path such as /api/v1/write")
	}
	if label := t.tenants.label; label != "" && !validLabel.MatchString(label) {
		return fmt.Errorf("%q cannot be the label for tenants: use a letter and then letters, digits and underscores, such as tenant", label)
	}
	for _, name := range slices.Sorted(maps.Keys(t.header)) {
		if !httpguts.ValidHeaderFieldName(name) {
			return errors.New("the name of a header is not valid: use letters, digits and hyphens, such as X-Scope-OrgID")
		}
		if slices.ContainsFunc(t.header[name], func(value string) bool { return !httpguts.ValidHeaderFieldValue(value) }) {
			return fmt.Errorf("the value of the header %s has a line break or another control character: remove it", name)
		}
	}
	return nil
}

// Order implements sink.Ordered.
func (t *remoteTarget) Order() sink.Order { return t.order }

// Position implements sink.Target.
func (t *remoteTarget) Position(context.Context, sink.Partition) (int64, error) {
	return 0, sink.ErrNoPosition
}
