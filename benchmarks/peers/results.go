package peers

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// results are what a run saves as JSON.
type results []result

// result is the sample of one system in one row, or its error.
type result struct {
	Row    string `json:"row"`
	System string `json:"system"`
	point
	sample
	Error string `json:"error,omitempty"`
	Setup setup  `json:"setup"`
}

// point describes the cluster and app size at which a result was measured. It is zero for the "peers" command.
type point struct {
	Broker     string        `json:"broker,omitempty"` // leatBroker or kafkaBroker
	Nodes      int           `json:"nodes,omitempty"`
	RoundTrip  time.Duration `json:"round_trip_ns,omitempty"` // added by the proxies
	Partitions int           `json:"partitions,omitempty"`
	Processes  int           `json:"processes,omitempty"`
}

func (p point) String() string {
	if p.Broker == "" {
		return ""
	}
	text := fmt.Sprintf("on %s, %d partitions, %d processes", p.Broker, p.Partitions, p.Processes)
	if p.Nodes > 1 {
		text += fmt.Sprintf(", %d brokers", p.Nodes)
	}
	if p.RoundTrip > 0 {
		text += fmt.Sprint(", ", p.RoundTrip)
	}
	return text
}

// setup describes a run. It is stored with each result, because a report can combine several runs.
type setup struct {
	Date     string        `json:"date"`
	Machine  string        `json:"machine"`
	Versions string        `json:"versions"`
	Time     time.Duration `json:"time_ns"`
	WarmUp   time.Duration `json:"warm_up_ns"`
	Keys     int           `json:"keys"`
	Samples  int           `json:"samples,omitempty"`
}

// sample is one measurement, in the [unit] of its row. Fields that were not measured are 0.
type sample struct {
	Value float64 `json:"value"`
	// Low and High are the extremes among the samples, or among the slices of a single one.
	Low     float64 `json:"low,omitempty"`
	High    float64 `json:"high,omitempty"`
	P99     float64 `json:"p99,omitempty"`
	Seconds float64 `json:"seconds"`
	CPU     float64 `json:"cpu_microseconds"`
	Written float64 `json:"written_bytes"`
	Read    float64 `json:"read_bytes,omitempty"`
	Memory  float64 `json:"peak_mib"`
	Files   int     `json:"peak_open_files,omitempty"`
	JIT     float64 `json:"jit_percent,omitempty"`
	Note    string  `json:"note,omitempty"`
	// Unsteady is set if the system was busy with something else, so that a comparison would be unfair.
	Unsteady bool  `json:"unsteady,omitempty"`
	Cost     *cost `json:"cost,omitempty"`
	// queued is how long the last record of a latency measurement waited for the broker to accept it.
	queued time.Duration
}

// refusal returns the reason why the sample must not be reported, or "".
func (s *sample) refusal(longestQueue time.Duration) string {
	switch {
	case longestQueue > 0 && s.queued > longestQueue:
		return fmt.Sprintf("the broker accepted the input %.1f s late: use a machine with more cores", s.queued.Seconds())
	case s.JIT > warmJIT:
		return fmt.Sprintf("a JVM was still compiling (%.0f %% of its time): raise --warm-up", s.JIT)
	}
	return ""
}

// spread returns a sample whose Low and High are the extremes of parts.
func spread(value float64, parts []float64, took time.Duration) sample {
	s := sample{Value: value, Seconds: took.Seconds()}
	if len(parts) > 1 {
		s.Low = slices.Min(parts)
		s.High = slices.Max(parts)
	}
	return s
}

func (r result) isOfSame(other result) bool {
	return r.Row == other.Row && r.System == other.System && r.point == other.point
}

// median returns the median of the samples that share last's row, system and point, along with their range. It
// returns an error result only if every sample failed.
func (all results) median(last result) result {
	samples := slices.DeleteFunc(slices.Clone(all), func(r result) bool { return !r.isOfSame(last) || r.Error != "" })
	if len(samples) == 0 {
		return last
	}
	slices.SortFunc(samples, func(a, b result) int { return cmp.Compare(a.Value, b.Value) })
	r := samples[len(samples)/2]
	r.Low = samples[0].Value
	r.High = samples[len(samples)-1].Value
	if len(samples) == 1 {
		r.Low = 0
		r.High = 0
	}
	if len(samples) < last.Setup.Samples {
		r.Note = list(r.Note, fmt.Sprintf("%d of %d samples", len(samples), last.Setup.Samples))
	}
	return r
}

// add replaces an earlier result of the same row, system and point.
func (all *results) add(r result) {
	if i := slices.IndexFunc(*all, r.isOfSame); i >= 0 {
		(*all)[i] = r
	} else {
		*all = append(*all, r)
	}
}

// of returns a row's results, with Leat's first.
func (all results) of(row string) results {
	var own, others results
	for _, r := range all {
		switch {
		case r.Row != row:
		case family(r.System) == family(leat):
			own = append(own, r)
		default:
			others = append(others, r)
		}
	}
	return append(own, others...)
}

func rowNamed(name string) row {
	all := slices.Concat(rows, scaleRows, goalRows, largeRows)
	return all[slices.IndexFunc(all, func(r row) bool { return r.name == name })]
}

// fillIn replaces the KEYS and SERIES placeholders in a title.
func (s setup) fillIn(title string) string {
	text := func(n int) string {
		if n >= 1e6 {
			return number(float64(n)/1e6) + " million"
		}
		return number(float64(n))
	}
	return strings.NewReplacer("KEYS", text(s.Keys), "SERIES", text(s.Keys/keysPerSeries)).Replace(title)
}

// value formats the value with its spread.
func (s sample) value(u unit) string {
	text := number(s.Value) + " " + u.name
	if s.High > 0 {
		text += fmt.Sprintf(" (%s–%s)", number(s.Low), number(s.High))
	}
	if s.P99 > 0 {
		text += fmt.Sprintf(", p99 %s %s", number(s.P99), u.name)
	}
	return list(text, s.Note)
}

// costs formats the CPU time, the memory and the written bytes.
func (s sample) costs(u unit) (cpu, memory, written string) {
	memory = number(s.Memory) + " MiB"
	if u.per == "" {
		return "", memory, ""
	}
	return number(s.CPU) + " µs/" + u.per, memory, number(math.Round(s.Written)) + " B/" + u.per
}

func (s sample) summary(u unit) string {
	if s.Cost != nil {
		return list(s.value(u), s.Cost.String(), fmt.Sprintf("%.1f s, JIT %.0f %%", s.Seconds, s.JIT))
	}
	cpu, memory, written := s.costs(u)
	return list(s.value(u), cpu, memory, written, fmt.Sprintf("%.1f s, JIT %.0f %%", s.Seconds, s.JIT))
}

// list joins the items that are not empty.
func list(items ...string) string {
	return strings.Join(slices.DeleteFunc(items, func(s string) bool { return s == "" }), ", ")
}

// quantile returns the value nearest to quantile q. values must not be empty.
func quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(math.Round(q*float64(len(values)-1)))]
}

// number formats v with three significant digits.
func number(v float64) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", v), 64)
	return humanize.Commaf(rounded)
}
