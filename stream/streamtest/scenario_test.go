package streamtest_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type textRecord = topology.Record[string, string]

var (
	eventsTopic  = topology.NewTopic("events", serde.String, serde.String)
	rowsTopic    = topology.NewTopic("rows", serde.String, serde.String)
	resultsTopic = topology.NewTopic("results", serde.String, serde.String)
)

// scenario runs a topology that reads eventsTopic and writes resultsTopic.
type scenario struct {
	*streamtest.Driver
	t       *testing.T
	events  *streamtest.Input[string, string]
	results *streamtest.Output[string, string]
}

func newScenario(t *testing.T, top *topology.Topology, options ...streamtest.Option) *scenario {
	d := streamtest.New(t, top, options...)
	return &scenario{d, t, d.Input(eventsTopic), d.Output(resultsTopic)}
}

func atSecond(n int) time.Time { return time.Unix(int64(n), 0) }

// expect commits, and compares the values of the new results.
func (s *scenario) expect(want ...string) {
	s.t.Helper()
	s.Commit()
	var got []string
	for _, r := range s.results.Read() {
		got = append(got, r.Value)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("results %q, want %q", got, want)
	}
}

// compareWithBatch runs a topology with random commits, crashes and restarts. play sends the input, calls
// disturb between records, and returns the expected values of each key.
func compareWithBatch(t *testing.T, build func() *topology.Topology, play func(s *scenario, random *rand.Rand, disturb func()) map[string][]string) {
	for seed := range 12 {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			s := newScenario(t, build(), streamtest.ManualCommit(), streamtest.CacheBytes([]int{0, 600, 1 << 20}[seed%3]))
			want := play(s, random, func() {
				if n := random.IntN(30); n < 4 {
					[]func(){s.Commit, s.Commit, s.Crash, s.Restart}[n]()
				}
			})
			s.Commit()
			got := map[string][]string{}
			for _, r := range s.results.Read() {
				got[r.Key] = append(got[r.Key], r.Value)
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("results\n%v, want\n%v", got, want)
			}
		})
	}
}
