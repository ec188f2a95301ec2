package metrics

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
)

// request collects one request's samples, regardless of protocol. For each series, a decoder appends the labels to
// pairs, calls beginSeries, and then calls add for each sample.
type request struct {
	config *Config
	series *seriesTable
	now    time.Time
	sender string
	// tenant is the sender's tenant, if any. trusted allows samples to set the tenant label themselves.
	tenant  string
	trusted bool
	// latest is the greatest time that a sample may have.
	latest int64

	pairs []pair
	// current is the series being decoded. If invalid is non-nil, the series' samples are refused with that error.
	current point
	invalid error
	points  []point
	// sorted holds the points grouped by partition, and sortedPassing the pass-through points grouped by record key.
	sorted, sortedPassing []metric.Point
	// passing holds the pass-through points. replicas maps replica hashes back to label values, so that the replica label
	// can be restored on those points.
	passing  []metric.Point
	replicas map[uint32]string
	// labels is the backing memory for all points' labels. Its contents must not change until the request is released.
	labels []byte
	// plain has the body after decompression.
	plain []byte
	// room is the remaining memory allowance for decoded samples, in bytes. It guards against a small request that
	// expands by repeating long labels a million times.
	room int
	// work is the remaining allowance for decoding, which all decoders charge for everything they visit. It starts equal
	// to room, whatever the request's size, because compression makes padding free.
	work int

	refused            map[string]*refused // by reason
	floats, histograms int                 // numbers of admitted samples
	staleHistograms    int                 // histogram stale markers that were converted to floats
	leftOut            int                 // samples that are acknowledged but not stored
	newest             int64
}

// point is a sample with the key of its series in the seriesTable.
type point struct {
	metric.Point
	key uint64
	// order is the point's original position in the request. It breaks ties when OTLP points are sorted.
	order int32
	// class records how the rules match the series. isLeftOut is set if the sample is acknowledged but not written to the
	// topic.
	class     class
	isLeftOut bool
	// isNew is set if the receiver has never written this series. needsLabels is set if the labels must be written along
	// with this sample.
	isNew, needsLabels bool
	// isOfSmallHistogram is set if the series is part of a histogram or summary that is known to have few observations.
	isOfSmallHistogram bool
}

type pair struct{ name, value string }

type refused struct {
	samples int
	example error
}

// The reasons for which samples are refused.
const (
	invalidLabels = "invalid-labels"
	invalidSample = "invalid-sample"
	tooFarAhead   = "too-far-ahead"
	tooManySeries = "too-many-series"
	deltaPassing  = "delta"
)

// unselected is the result label for samples that are dropped because too many series match no rule.
const unselected = "unselected"

// labelOverhead is the space for the lengths of a label's name and value. maxLabels is the most labels that can fit into
// metric.MaxLabelBytes.
const (
	labelOverhead = 4
	maxLabels     = metric.MaxLabelBytes / labelOverhead
)

// expansion limits a request's decoded size, as a multiple of Config.MaxRequestBytes.
const expansion = 8

// refusalBytes is charged against request.room for each refused sample. Refusals need no memory, but the rollup
// counts each one, so a small request with millions of them would delay all results.
const refusalBytes = 256

// These prices make a hostile request use up request.work in about the time that the largest honest request takes.
const (
	// visitWork is charged for each message, label, symbol or JSON value, which can be as small as two bytes.
	visitWork = 64
	// parseWork is charged for each byte that is taken apart and not just copied, such as a name or packed numbers.
	parseWork = 8
)

var requests = sync.Pool{New: func() any { return new(request) }}

func (r *Receiver) newRequest() *request {
	q := requests.Get().(*request)
	*q = request{config: &r.config, series: &r.series, now: r.now(), room: expansion * r.config.MaxRequestBytes,
		points: q.points[:0], sorted: q.sorted[:0], passing: q.passing[:0], sortedPassing: q.sortedPassing[:0],
		labels: q.labels[:0], plain: q.plain[:0]}
	q.work = q.room
	q.latest = q.now.Add(maxAhead).UnixMilli()
	return q
}

// release returns q to the pool, unless its buffers have grown unusually large.
func (q *request) release() {
	if cap(q.plain)+cap(q.labels)+(cap(q.points)+cap(q.sorted)+cap(q.passing)+cap(q.sortedPassing))*int(unsafe.Sizeof(q.current)) < 16<<20 {
		requests.Put(q)
	}
}

var errTooLarge error = statusError{http.StatusRequestEntityTooLarge,
	errors.New("the request is too large: send fewer samples at a time, or raise max_request_bytes")}

// spend charges work to the request. Decoders call it before each step, and stop if it fails.
func (q *request) spend(work int) error {
	q.work -= work
	return q.full()
}

// full returns an error if the request takes too much memory or work.
func (q *request) full() error {
	if q.room < 0 || q.work < 0 {
		return errTooLarge
	}
	return nil
}

// beginSeries validates the labels in q.pairs, and starts a new series with them.
func (q *request) beginSeries() {
	forged := !q.trusted && slices.ContainsFunc(q.pairs, func(p pair) bool { return p.name == metric.TenantLabel })
	if q.tenant != "" && !forged {
		at, _ := slices.BinarySearchFunc(q.pairs, metric.TenantLabel, func(p pair, name string) int { return strings.Compare(p.name, name) })
		q.pairs = slices.Insert(q.pairs, at, pair{metric.TenantLabel, q.tenant})
	}
	pairs := q.pairs
	size := 0
	q.pairs = q.pairs[:0]
	q.current = point{}
	q.invalid = nil
	ascending := true
	longest := 0
	for i, p := range pairs {
		size += len(p.name) + len(p.value) + labelOverhead
		longest = max(longest, len(p.name), len(p.value))
		ascending = ascending && (i == 0 || pairs[i-1].name < p.name)
	}
	q.room -= size
	if size > metric.MaxLabelBytes {
		q.invalid = fmt.Errorf("the labels of a series have %d bytes: shorten them to %d", size, metric.MaxLabelBytes)
		return
	}
	if !ascending {
		slices.SortFunc(pairs, func(a, b pair) int { return strings.Compare(a.name, b.name) })
	}
	if cap(q.labels)-len(q.labels) < size { // start a new buffer without copying; earlier points still use the old one
		q.labels = make([]byte, 0, max(64<<10, min(2*cap(q.labels), 4<<20)))
	}
	start := len(q.labels)
	named := false
	problem := ""
	for i, p := range pairs {
		duplicate := !ascending && i > 0 && p.name == pairs[i-1].name
		switch {
		case p.name == "" || duplicate:
			problem = "a label without a name, or two labels with the same name"
		case p.name == q.config.ReplicaLabel:
			q.setReplica(p.value)
			continue
		}
		q.labels = metric.AppendLabel(q.labels, p.name, p.value)
		named = named || (p.name == metric.NameLabel && p.value != "")
	}
	encoded := q.labels[start:]
	q.current.Series = xxhash.Sum64(encoded)
	q.current.Labels = metric.Labels(unsafe.String(unsafe.SliceData(encoded), len(encoded)))
	q.current.key = keyOf(q.current.Series, q.current.Replica)
	// Length prefixes below 128 are valid UTF-8, so the encoded labels can usually be validated in one call.
	mayBeInvalid := longest >= utf8.RuneSelf || !utf8.Valid(encoded) || !utf8.ValidString(q.replicas[q.current.Replica])
	isInvalid := func(p pair) bool { return !utf8.ValidString(p.name) || !utf8.ValidString(p.value) }
	if mayBeInvalid && slices.ContainsFunc(pairs, isInvalid) {
		problem = "a label that is not UTF-8"
	}
	if forged {
		problem = "the label " + metric.TenantLabel + ": name the tenant in the header " + tenantHeader
	}
	if !named {
		problem = "no name"
	}
	if problem != "" {
		q.invalid = invalidSeries{q.current.Labels, problem}
	}
}

func (q *request) setReplica(value string) {
	q.current.Replica = uint32(xxhash.Sum64String(value))
	if q.config.Pass.Writer == nil {
		return
	}
	if q.replicas == nil {
		q.replicas = map[uint32]string{}
	}
	q.replicas[q.current.Replica] = value
}

// invalidSeries is an error whose message is formatted lazily.
type invalidSeries struct {
	labels  metric.Labels
	problem string
}

func (e invalidSeries) Error() string {
	return fmt.Sprintf("series %.300s has %s", e.labels.String(), e.problem)
}

// add adds a sample of the current series, or refuses it. It reports whether the sample was added.
func (q *request) add(r metric.Reading) bool {
	about := func(reason string, problem func() error) {
		q.refuseLazily(reason, func() error { return fmt.Errorf("series %.300s: %w", q.current.Labels.String(), problem()) })
	}
	switch {
	case q.invalid != nil:
		q.refuse(invalidLabels, q.invalid)
	case r.Time <= 0:
		about(invalidSample, func() error { return fmt.Errorf("the timestamp is %d: give each sample its time", r.Time) })
	case r.Time > q.latest:
		about(tooFarAhead, func() error {
			return fmt.Errorf("the sample has the time %s, which is more than %v ahead: correct the clock of the sender or of this machine",
				time.UnixMilli(r.Time).UTC().Format(time.RFC3339), maxAhead)
		})
	case r.Histogram != nil && metric.Check(r.Histogram) != nil:
		about(invalidSample, func() error { return metric.Check(r.Histogram) })
	case q.room >= 0:
		if r.Start < 0 || r.Start > r.Time {
			r.Start = 0
		}
		p := q.current
		r.Replica = p.Replica
		p.Reading = r
		p.order = int32(len(q.points))
		if n := len(q.points); n > 0 && q.points[n-1].key == p.key && periodOf(p.Series, q.points[n-1].Time) != periodOf(p.Series, p.Time) {
			q.room -= len(p.Labels) // the labels will be written again
		}
		if q.config.Pass.Writer != nil { // pass-through samples each carry their labels
			q.room -= p.Size() + len(q.replicas[p.Replica])
		}
		q.points = append(q.points, p)
		q.room -= 2 * (p.Size() - len(p.Labels))
		return true
	}
	return false
}

// addKnown is the fast path for adding a float sample to a cached series without decoding its labels. It returns
// false if the labels are needed after all, either for the topic or for an error message.
func (q *request) addKnown(e *knownSeries, time int64, value float64) bool {
	if time <= 0 || time > q.latest || e.period != periodOf(e.series, time) {
		return false
	}
	p := point{Point: metric.Point{Series: e.series, Reading: metric.Reading{Time: time, Value: value, Replica: e.replica}}, key: e.key, class: e.class}
	q.points = append(q.points, p)
	q.room -= 2 * p.Size()
	return true
}

// count sets q.newest, q.floats and q.histograms from the admitted samples.
func (q *request) count() {
	for i := range q.points {
		q.newest = max(q.newest, q.points[i].Time)
		if q.points[i].Histogram != nil {
			q.histograms++
		}
	}
	q.floats = len(q.points) - q.histograms
}

// split groups the points by partition, preserving their order.
func (q *request) split(partitions int) [][]metric.Point {
	partitionOf := func(i int) int { return metric.PartitionOf(q.points[i].Series, partitions) }
	counts := make([]int, partitions)
	for i := range q.points {
		counts[partitionOf(i)]++
	}
	q.sorted = slices.Grow(q.sorted[:0], len(q.points))
	parts := carve(q.sorted, counts)
	for i := range q.points {
		part := &parts[partitionOf(i)]
		if !q.points[i].isLeftOut {
			*part = append(*part, q.points[i].Point)
		}
	}
	return parts
}

// carve divides a buffer's capacity into empty slices, with room for the given numbers of points.
func carve(buffer []metric.Point, counts []int) [][]metric.Point {
	parts := make([][]metric.Point, len(counts))
	start := 0
	for i, count := range counts {
		parts[i] = buffer[start : start : start+count]
		start += count
	}
	return parts
}

// refuse counts a sample that is not written.
func (q *request) refuse(reason string, why error) {
	q.refuseLazily(reason, func() error { return why })
}

// refuseLazily counts a refused sample. It calls why only for the first refusal with each reason.
func (q *request) refuseLazily(reason string, why func() error) {
	if q.refused == nil {
		q.refused = map[string]*refused{}
	}
	if q.refused[reason] == nil {
		q.refused[reason] = &refused{example: errors.New(strings.ToValidUTF8(why().Error(), "?"))}
	}
	q.refused[reason].samples++
	q.room -= refusalBytes
}

func (q *request) refusedSamples() (n int) {
	for _, r := range q.refused {
		n += r.samples
	}
	return n
}

// refusal returns an error with the most frequent reason for refused samples, or nil if there are none.
func (q *request) refusal() error {
	if len(q.refused) == 0 {
		return nil
	}
	reason := slices.MaxFunc(slices.Sorted(maps.Keys(q.refused)), func(a, b string) int { return cmp.Compare(q.refused[a].samples, q.refused[b].samples) })
	n, admitted := q.refusedSamples(), q.floats+q.histograms
	if deltas := q.refused[deltaPassing]; deltas != nil { // these samples count as both admitted and refused
		admitted = max(0, admitted-deltas.samples)
	}
	return fmt.Errorf("%w (%d of %d): %w", ErrRefused, n, n+admitted, q.refused[reason].example)
}
