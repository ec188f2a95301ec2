package metrics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// outgoing is a sample waiting to be sent to a remote write server.
type outgoing struct {
	rollup.Sample
	place place
	// series is a hash of the labels, including the tenant label. It is set only if the target tracks [suspects].
	series uint64
}

// place identifies a sample by the offset of its record, and its index in that record.
type place struct {
	offset int64
	index  int
}

// span holds a sink batch's metadata, without its records.
type span struct {
	partition sink.Partition
	from, to  int64
	records   int
	repeated  bool
}

// progress is the delivery state that a partition keeps between batches.
type progress struct {
	position int64
	// requestSamples limits the size of a request. It shrinks after a failure, which may have been a timeout.
	requestSamples int
	// stored marks the samples that the server accepted before their batch failed, so that a retry can skip them.
	stored map[place]bool
	// searchedUntil rate-limits the bisection of rejected requests. Each split advances it by searchPause.
	searchedUntil time.Time
	suspects      suspects
}

const (
	minRequestSamples, maxRequestSamples = 500, 10_000
	// To find the bad samples in a rejected record, we bisect it. If all of a sender's samples were bad, that would take
	// two requests per sample and starve the other senders. So each partition is limited to one split per searchPause,
	// and can accumulate up to searchCredit of unused time for bursts.
	searchPause, searchCredit = 200 * time.Millisecond, 2 * time.Minute
)

// badSample matches the errors for which Prometheus returns 500 even though a single sample is at fault: native
// histograms are disabled, a histogram is invalid, or a sample is older than out_of_order_time_window. Retrying these
// errors would block all other series forever.
var badSample = regexp.MustCompile(`(?i)histogram|too old sample`)

// delivery sends one batch.
type delivery struct {
	*remoteTarget
	span
	progress
	accepted [][]outgoing
	// rejected counts the rejected samples in a single-record batch. reason is the server's last error.
	rejected int
	reason   error
}

// write sends a batch's samples. One bad sample makes Prometheus reject a whole request. The app then bisects the
// batch until it has isolated the offending record.
func (t *remoteTarget) write(ctx context.Context, b span, samples []outgoing) (err error) {
	t.mu.Lock()
	p, known := t.partitions[b.partition]
	t.mu.Unlock()
	if !known || p.position != b.from {
		p = progress{position: b.from, requestSamples: maxRequestSamples}
	}
	d := delivery{remoteTarget: t, span: b, progress: p}
	all := len(samples)
	if len(d.stored) > 0 {
		samples = slices.DeleteFunc(samples, func(s outgoing) bool { return d.stored[s.place] })
	}
	samples, err = d.offerRecomputed(ctx, samples)
	samples, aside := d.setAside(samples)
	if err == nil {
		err = d.sendAll(ctx, samples, d.send)
	}
	if err == nil {
		err = d.sendAll(ctx, aside, d.sendSuspects)
	}
	switch {
	case err != nil:
	case d.rejected > 0 && all > 1:
		err = fmt.Errorf("%w: %d of its %d samples are missing, such as %w", sink.ErrRejected, d.rejected, all, d.reason)
	case d.rejected > 0:
		err = fmt.Errorf("%w: %w", sink.ErrRejected, d.reason)
	}
	d.finish(err)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.partitions[b.partition] = d.progress
	return err
}

// sendAll divides samples into requests.
func (d *delivery) sendAll(ctx context.Context, samples []outgoing, send func(context.Context, string, []outgoing) error) (err error) {
	for tenant, rest := range d.tenants.split(ctx, samples) {
		if d.repeated && !rest[0].Recomputed && err == nil { // recomputed results are sent separately, and never searched
			rest, err = d.resend(ctx, tenant, rest)
		}
		for len(rest) > 0 && err == nil {
			n := d.fitIntoRequest(rest)
			err = send(ctx, tenant, rest[:n])
			rest = rest[n:]
		}
	}
	return err
}

// finish updates the progress with the result of the batch.
func (d *delivery) finish(err error) {
	if err == nil {
		d.position = d.to
		d.requestSamples = min(2*d.requestSamples, maxRequestSamples)
		maps.DeleteFunc(d.stored, func(p place, _ bool) bool { return p.offset < d.to })
		maps.DeleteFunc(d.suspects.refused, func(p place, _ error) bool { return p.offset < d.to })
		return
	}
	if !errors.Is(err, sink.ErrRejected) {
		d.requestSamples = max(d.requestSamples/2, minRequestSamples)
	}
	for _, s := range slices.Concat(d.accepted...) {
		if d.stored == nil {
			d.stored = map[place]bool{}
		}
		if s.place.offset < d.to { // a hand-built batch may have no offsets
			d.stored[s.place] = true
		}
	}
}

// fitIntoRequest returns how many of the samples can go into one request. A request ends where a histogram series
// changes its sample type.
//
// Prometheus stores a request's samples type by type, and silently drops those that are then out of order. Suppose
// that a series has histograms at 12:01 and 12:02, and a stale marker at 12:03. If Prometheus treats the marker as a
// float, it stores the marker first and loses both histograms. Which type it gives a marker depends on its version and
// on the series' previous sample.
func (p *progress) fitIntoRequest(samples []outgoing) int {
	samples = samples[:min(len(samples), p.requestSamples)]
	if !slices.ContainsFunc(samples, func(s outgoing) bool { return s.Histogram != nil }) {
		return len(samples)
	}
	types := map[rollup.Labels]sampleType{}
	for i := range samples {
		s := &samples[i].Sample
		current := sampleTypeOf(s)
		if previous, seen := types[s.Labels]; seen && previous != current {
			return i
		}
		types[s.Labels] = current
	}
	return len(samples)
}

// send posts samples in one request. If the server rejects the request, send may retry it in halves.
func (d *delivery) send(ctx context.Context, tenant string, samples []outgoing) error {
	rejection, err := d.deliver(ctx, tenant, samples)
	switch {
	case rejection == nil:
		return err
	case len(samples) > 1 && d.shouldSplit(rejection.status):
		if err := d.send(ctx, tenant, samples[:len(samples)/2]); err != nil {
			return err
		}
		return d.send(ctx, tenant, samples[len(samples)/2:])
	case d.records > 1:
		return fmt.Errorf("%w: %w", sink.ErrRejected, rejection)
	case d.repeated && len(samples) == 1 && duplicate.MatchString(rejection.text): // already stored: servers may report a resent stale marker as a conflict
		d.accepted = append(d.accepted, samples)
	default:
		d.rejected += len(samples)
		d.reason = fmt.Errorf("%.300s: %w", samples[0].Labels.String(), rejection)
		d.suspect(samples)
	}
	return nil
}

// deliver posts samples, and notes them as accepted if the server has stored them.
func (d *delivery) deliver(ctx context.Context, tenant string, samples []outgoing) (rejection *answerError, err error) {
	rejection, err = d.post(ctx, tenant, samples)
	if rejection == nil && err == nil {
		d.accepted = append(d.accepted, samples)
	}
	return rejection, err
}

// shouldSplit reports whether a rejected request should be resent in two halves, either because it was too large or
// to isolate a record's bad samples.
func (d *delivery) shouldSplit(status int) bool {
	return status == http.StatusRequestEntityTooLarge || (d.records == 1 && d.maySearch())
}

// maySearch reports whether the rate limit allows another split of a rejected request. If so, it counts the split
// against the limit.
func (p *progress) maySearch() bool {
	used := max(0, time.Until(p.searchedUntil))
	if used >= searchCredit {
		return false
	}
	p.searchedUntil = time.Now().Add(used + searchPause)
	return true
}

// answerError is an unsuccessful HTTP response from the server.
type answerError struct {
	server, text string
	status       int
	wait         time.Duration
}

func (e *answerError) Error() string {
	return fmt.Sprintf("%s answers %d %s: %q", e.server, e.status, http.StatusText(e.status), e.text)
}

// RetryAfter tells the app how long to wait, see sink.Target.
func (e *answerError) RetryAfter() time.Duration { return e.wait }

// blamesSamples reports whether the server rejected the request's contents, in which case retrying is pointless.
func (e *answerError) blamesSamples() bool {
	switch e.status {
	case http.StatusBadRequest, http.StatusConflict, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return true
	}
	return e.status == http.StatusInternalServerError && badSample.MatchString(e.text)
}

// post sends one request. If the server blames the samples, post returns its answer as rejection. err is any other failure.
func (t *remoteTarget) post(ctx context.Context, tenant string, samples []outgoing) (rejection *answerError, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, t.url, bytes.NewReader(compressedV1(samples)))
	if err != nil {
		return nil, err
	}
	if !httpguts.ValidHeaderFieldValue(tenant) {
		return nil, fmt.Errorf("%w: the tenant %.200q cannot be sent in a header", sink.ErrRejected, tenant)
	}
	request.Header = t.header.Clone()
	if tenant != "" {
		request.Header.Set(tenantHeader, tenant)
	}
	response, err := t.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, 1000)) // ignore read errors, because the status code is enough
	if response.StatusCode/100 == 2 {
		return nil, nil
	}
	server := request.URL.Scheme + "://" + request.URL.Host
	if tenant != "" {
		server += " for tenant " + tenant
	}
	text := strings.TrimSpace(string(body))
	if uri := request.URL.RequestURI(); uri != "/" { // some servers quote it, and it can contain a password
		text = strings.ReplaceAll(text, uri, "/...")
	}
	answer := &answerError{server, text, response.StatusCode, retryAfter(response.Header)}
	if answer.blamesSamples() {
		return answer, nil
	}
	return nil, answer
}

// retryAfter parses the Retry-After header, which holds either seconds or a date. It returns 0 if the header is
// missing.
func retryAfter(h http.Header) time.Duration {
	if date, err := http.ParseTime(h.Get("Retry-After")); err == nil {
		return time.Until(date)
	}
	seconds, _ := strconv.ParseInt(h.Get("Retry-After"), 10, 32)
	return time.Duration(seconds) * time.Second
}
