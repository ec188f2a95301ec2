package metrics

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// Each sender has late samples with the default settings, and none after following the advice of the problem late-samples.
func TestAdviceForLateSamples(t *testing.T) {
	slow.Extra(t)
	for name, c := range map[string]struct {
		advice rollup.Config
		// sent maps the second at which a sample arrives to the sample's own second.
		sent map[int]int
	}{
		"cAdvisor's timestamps vary": {rollup.Config{Grace: 30 * time.Second}, map[int]int{110: 105, 145: 120}},
		"a lagging sender pauses":    {rollup.Config{Silence: 5 * time.Minute}, map[int]int{100: -1190, 280: -1175}},
		"a sender is far behind":     {rollup.Config{MaxDelay: 3 * time.Hour}, map[int]int{100: -7190, 115: -7175}},
	} {
		before, after := lateSamples(t, rollup.Config{}, c.sent), lateSamples(t, c.advice, c.sent)
		if before == 0 || after != 0 {
			t.Errorf("%s: %d samples are late by default, and %d with the advice", name, before, after)
		}
	}
}

// lateSamples runs a rollup for 12 minutes beside a punctual sender, and returns how many samples were late.
func lateSamples(t *testing.T, config rollup.Config, sent map[int]int) int {
	config.Rules = []rollup.Rule{{Name: "r", Match: "x", Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Count}}}
	top := topology.New()
	rollup.Aggregate(top.From(samplesTopic), "r", config).To(resultsTopic)
	r := newRig(t, rand.New(rand.NewPCG(1, 2)), 1, 1, config.Rules)
	r.Driver = streamtest.New(t, top, streamtest.Partitions(1))
	for second := 0; second < 720; second += 5 {
		r.now = noon.Add(time.Duration(second) * time.Second)
		samples := []rollup.Sample{sample("punctual", r.now.UnixMilli(), 1)}
		if own, found := sent[second]; found {
			samples = append(samples, sample("x", noon.Add(time.Duration(own)*time.Second).UnixMilli(), 1))
		}
		must(t, r.receivers[0].Write(t.Context(), samples...))
	}
	return r.Dropped("r", "late-sample")
}
