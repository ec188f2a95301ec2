package topology_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// lastYear is the greatest event time, the end of the year 9999.
var lastYear = time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() - 1

// largeNumbers matches timestamps in the output.
var largeNumbers = regexp.MustCompile(`\d{12,}`)

// Operators behave the same up to the last valid millisecond. A record with a later timestamp fails, without
// affecting any state.
func TestExtremeTimestamps(t *testing.T) {
	operators := clocks()
	operators["timers"] = func(top *topology.Topology) {
		o := topology.NewOutput("ticks", serde.String, serde.String)
		tick := topology.Every(10*ms, func(c *topology.ProcessorContext, at time.Time) error {
			return o.Forward(c, "tick", strconv.FormatInt(at.UnixMilli(), 10))
		})
		p := topology.Processor[string, string]{Process: func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil },
			Outputs: []topology.ProcessorOutput{o}, Punctuations: []topology.Punctuation{tick}}
		top.From(in).Process(p).Output(o).To(out)
	}
	operators["foreign keys"] = func(top *topology.Topology) {
		a, b := top.From(in).ToTable("a"), top.From(strings2("other")).ToTable("b")
		a.JoinForeign("n", b, func(v string) string { return v[:1] }, func(a, b string) string { return a + b }).To(out)
	}
	for name, build := range operators {
		t.Run(name, func(t *testing.T) {
			for seed := range slow.Size[uint64](5, 20) {
				// run returns the output for timestamps relative to base. If wrong is set, it mixes in invalid timestamps.
				run := func(base int64, wrong bool) []string {
					random, noise := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
					top := topology.New(topology.OnError(topology.Skip()))
					build(top)
					d := newDriver(t, top)
					sent := 0
					for range 60 {
						topic := []string{"in", "other"}[random.IntN(2)]
						if wrong {
							bad := []int64{math.MaxInt64 - noise.Int64N(100), lastYear + 1 + noise.Int64N(100), -1 - noise.Int64N(100), math.MinInt64, noise.Int64N(math.MaxInt64-lastYear) + lastYear + 1}
							d.send("in", rec("a", "bad", bad[noise.IntN(len(bad))]))
							sent++
						}
						d.send(topic, rec(string(rune('a'+random.IntN(3))), string(rune('a'+random.IntN(3))), base+random.Int64N(1000)))
						if random.IntN(8) == 0 {
							d.commit()
						}
						if random.IntN(16) == 0 {
							d.commit()
							d.restart()
						}
					}
					d.send("in", rec("z", "z", base+999))
					d.commit()
					left := 0
					d.dropped = slices.DeleteFunc(d.dropped, func(line string) bool {
						invalid := strings.Contains(line, "event times must lie in the years 1970 to 9999")
						if invalid {
							left++
						}
						return invalid
					})
					if left != sent {
						t.Errorf("seed %d: %d of %d wrong timestamps were reported", seed, left, sent)
					}
					lines := append(d.output, d.dropped...)
					for i := range lines {
						lines[i] = largeNumbers.ReplaceAllStringFunc(lines[i], func(s string) string {
							n, err := strconv.ParseInt(s, 10, 64)
							if err != nil {
								t.Fatal(err)
							}
							return fmt.Sprint(n - base)
						})
					}
					return lines
				}
				want := run(1_000_000_000_000, false)
				if got := run(lastYear-999, true); !slices.Equal(got, want) || len(want) == 0 {
					t.Fatalf("seed %d: got\n\t%s\nwant\n\t%s", seed, strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
				}
			}
		})
	}
}

// EventTime can return any time.Time.
func TestExtremeEventTimes(t *testing.T) {
	times := []time.Time{{}, time.UnixMilli(math.MaxInt64), time.UnixMilli(math.MinInt64), time.Unix(math.MaxInt64, 0), time.Unix(math.MinInt64, 0),
		time.Unix(1<<62, 0), time.UnixMilli(lastYear + 1), time.UnixMilli(-1), time.UnixMilli(lastYear), time.UnixMilli(0)}
	top := topology.New(topology.OnError(topology.Skip()))
	top.From(in, topology.EventTime(func(v string) time.Time { return times[v[0]-'0'] })).To(out)
	d := newDriver(t, top)
	for i := range times {
		d.send("in", rec("a", strconv.Itoa(i), 5))
	}
	if len(d.dropped) != len(times)-2 || len(d.output) != 2 || d.output[0] != fmt.Sprintf("out: a=8 @%d", lastYear) {
		t.Errorf("output %q, dropped %q", d.output, d.dropped)
	}
}

// Windows with the longest possible grace accept every record.
func TestGraceForEver(t *testing.T) {
	ever := time.Duration(math.MaxInt64).Truncate(time.Millisecond)
	for _, w := range []topology.Windows{
		topology.Tumbling(10 * ms).Grace(ever), topology.Hopping(10*ms, 5*ms).Grace(ever), topology.Session(10 * ms).Grace(ever), topology.Sliding(10 * ms).Grace(ever),
		topology.Tumbling(ever).Grace(ever), topology.Session(ever).Grace(ever), topology.Sliding(ever).Grace(ever),
	} {
		d := newDriver(t, sessionTopology(w))
		d.send("in", rec("a", "", 3_000_000_000_000), rec("b", "", 5), rec("c", "", 3_000_000_000_001))
		d.commit()
		d.restart()
		d.send("in", rec("b", "", 6))
		d.commit()
		if len(d.dropped) > 0 || !slices.ContainsFunc(d.output, func(line string) bool { return strings.Contains(line, "b[") && strings.HasSuffix(line, "=#2 @6") }) {
			t.Errorf("%v: output %q, dropped %q", w, d.output, d.dropped)
		}
	}
	top := topology.New()
	joined := top.From(in).Join("n", top.From(strings2("other")), topology.Within(ever).Grace(ever), func(a, b string) string { return a + b })
	joined.To(out)
	d := newDriver(t, top)
	d.send("in", rec("a", "1", 3_000_000_000_000))
	d.send("other", rec("a", "2", 5))
	d.expect("out: a=12 @3000000000000")
}
