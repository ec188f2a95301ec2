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

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// RemoteWriteOption is an option of [RemoteWrite] and [Forward].
type RemoteWriteOption func(*remoteTarget)

// Header adds a header to each request, such as Authorization. With X-Scope-OrgID, all samples go to that tenant, and those of other
// tenants keep the label __tenant__.
func Header(name, value string) RemoteWriteOption {
	return func(t *remoteTarget) { t.header.Add(name, value) }
}

// HTTPClient sends the requests with a client of your own, for example one with TLS settings or from the package
// github.com/prometheus/common/config. It follows no redirects.
func HTTPClient(c *http.Client) RemoteWriteOption { return func(t *remoteTarget) { t.client = c } }

// AwaitResults tells [Forward] that a rollup sends its results to the same server. When senders deliver a backlog, the sink will wait
// out the rollup's grace period. Otherwise the forwarded samples could reach the present first, and make the results too old.
func AwaitResults(config rollup.Config) RemoteWriteOption {
	const closingTime = 7 * time.Second
	grace := cmp.Or(config.Grace, metric.DefaultGrace)
	return func(t *remoteTarget) { t.order.Delay = min(grace+grace/4+closingTime, lead/2) }
}

// lead is how far a sample may overtake others. By default, Prometheus accepts samples that are up to an hour older than its newest
// one, which leaves 55 minutes for senders that lag.
const lead = 5 * time.Minute

// RemoteWrite returns a target for topology.Stream.ToSink that sends samples by remote write 1.0, which Prometheus, VictoriaMetrics,
// Thanos and Mimir accept. The URL can have a user and a password.
//
// The samples of a series are sent in order. A backlog is sent in time order, to within five minutes, across all of an app's sinks
// that have the same address, headers and HTTP client. If a response is lost, the sink finds out which samples the server has
// stored, and sends the rest. If the server rejects samples with rollup.Sample.Recomputed, the sink logs that and moves on.
//
// If the server rejects a sample with the status 400, 409 or 422, the error policy of the sink applies to it. So it does after
// the status 500, if the answer blames a histogram or the age of a sample. A server will never accept a sample that is too old, so give
// the sink topology.OnError with Skip or DeadLetter. After 413 the requests are split. After all other failures, such as a wrong
// password, the samples wait and the sink tries again, but not before the time in the header Retry-After.
//
// The label __tenant__ of a sample becomes the header X-Scope-OrgID. A server that ignores this header needs [TenantLabel].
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

// Forward is [RemoteWrite] for the topic of Config.Pass, whose records have many samples:
//
//	t.From(passed).ToSink("forward", metrics.Forward(url, metrics.AwaitResults(config)), topology.OnError(topology.Skip()))
//
// If the server rejects samples of a record, the sink finds them and sends the others. The error policy then applies to the record, and
// the error has their number. If the search would take more than about ten requests a second for a partition, it gives up all samples
// of a rejected request, as their sender would. These are all from one request of one sender.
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
				return errors.New("a sample has no labels: give Forward the topic of Config.Pass, and not that of the rules")
			}
			s := rollup.Sample{Labels: rollup.Labels(p.Labels), Time: time.UnixMilli(p.Time), Value: p.Value, Histogram: (*rollup.Histogram)(p.Histogram), Stale: metric.IsStale(p.Value)}
			samples = append(samples, outgoing{s, place{r.Offset, i}, xxhash.Sum64String(string(p.Labels))})
		}
	}
	return t.write(ctx, span{b.Partition, b.From, b.To, len(b.Records), b.Repeated}, samples)
}

// remoteTarget is a server that takes remote write.
type remoteTarget struct {
	url     string
	client  *http.Client
	header  http.Header
	tenants tenants
	order   sink.Order
	// hasSuspects is set if series that are rejected again and again are sent apart, see [suspects].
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
	t.order.Server = fmt.Sprintf("%s %v %p", address, t.header, t.client) // another login can mean another tenant
	client := *t.client
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // a login page would answer 200
	t.client = &client
	t.tenants.fixed = t.header.Get(tenantHeader)
	return t
}

// Validate makes Topology.Build report a wrong address or header. It does not quote them, because they can have secrets.
func (t *remoteTarget) Validate() error {
	u, err := url.Parse(t.url)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" {
		return fmt.Errorf("the address for remote write is not a URL: use one like %s", "http://localhost:9090/api/v1/write")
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
