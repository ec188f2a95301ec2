package rollup_test

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
)

// scrape sends counters that grow by one each second.
func (r *rig) scrape(from, to float64, series ...string) {
	for at := from; at <= to; at += 10 {
		for _, s := range series {
			r.live(point(s, at, at))
		}
	}
}

func TestEdits(t *testing.T) {
	slow.Extra(t)
	before := rollup.Rule{Name: "r", Match: `x{job!="b"}`, By: []string{"env"}, Every: seconds(60), Outputs: []rollup.Output{rollup.Increase, rollup.Total}, As: "{output}{interval}"}
	const (
		increase, total = `increase1m{env="p"} 60:50 120:60 180:60 240:60 300:60 360:60`, `total1m{env="p"} 0:0 60:50 120:110 180:170 240:230 300:290 360:350`
		endedIncrease   = `increase1m{env="p"} 60:50 120:60 120:stale`
		endedTotal      = `total1m{env="p"} 0:0 60:50 120:110 120:stale`
	)
	for name, c := range map[string]struct {
		edit func(*rollup.Rule)
		want []string
	}{
		"a longer window": {func(r *rollup.Rule) { r.Every = seconds(60, 180) },
			[]string{increase, `increase3m{env="p"} 360:180`, total, `total3m{env="p"} 180:170 360:350`}},
		"only a longer window": {func(r *rollup.Rule) { r.Every = seconds(120) },
			[]string{endedIncrease, `increase2m{env="p"} 240:120 360:120`, endedTotal, `total2m{env="p"} 120:110 240:230 360:350`}},
		"other outputs": {func(r *rollup.Rule) {
			r.Outputs = []rollup.Output{rollup.Count, rollup.Total}
			r.Quantiles = []float64{1}
		},
			[]string{`count1m{env="p"} 180:6 240:6 300:6 360:6`, endedIncrease, `quantile1m{env="p",quantile="1"} 240:242.289 300:301.913 360:361.458`, total}},
		"other names": {func(r *rollup.Rule) { r.As = "{metric}_{output}" },
			[]string{endedIncrease, endedTotal, `x_increase{env="p"} 180:60 240:60 300:60 360:60`, `x_total{env="p"} 120:110 180:170 240:230 300:290 360:350`}},
		"a new group": {func(r *rollup.Rule) { r.Match = `x{env=~"p|q",i!="3"}` },
			[]string{increase, `increase1m{env="q"} 240:60 300:60 360:60`, total, `total1m{env="q"} 120:0 180:30 240:90 300:150 360:210`}},
		"more series in a group": {func(r *rollup.Rule) { r.Match = `x{env="p"}` },
			[]string{`increase1m{env="p"} 60:50 120:60 180:stale 240:120 300:120 360:120`, `total1m{env="p"} 0:0 60:50 120:110 180:200 240:320 300:440 360:560`}},
		"another rule with the same results": {func(r *rollup.Rule) { r.Name = "renamed" },
			[]string{endedIncrease + " 240:60 300:60 360:60", `total1m{env="p"} 0:0 60:50 120:110 125:140 125:stale 150:0 240:90 300:150 360:210`}},
	} {
		t.Run(name, func(t *testing.T) {
			after := before
			series := []string{"x,env=p,job=a,i=1", "x,env=q,job=b,i=2", "x,env=p,job=b,i=3"}
			c.edit(&after)
			r := newRig(t, 3, rollup.Config{Rules: []rollup.Rule{before}})
			r.scrape(10, 150, series...)
			r.deploy(after)
			r.scrape(160, 200, series...)
			r.Restart()
			r.scrape(210, 400, series...)
			r.want(t, c.want...)
		})
	}
}

// The series of job b begins in a window that never closes.
func TestTotalsOfARemovedRuleGetAllGrowth(t *testing.T) {
	removed := rollup.Rule{Name: "r", Match: "x", By: []string{"job"}, Every: seconds(60, 3600), Outputs: []rollup.Output{rollup.Total}, As: "total{interval}"}
	other := rollup.Rule{Name: "other", Match: "y", Every: seconds(60), Outputs: []rollup.Output{rollup.Last}}
	for name, then := range map[string]func(*rig){"at once": func(*rig) {}, "after a restart": (*rig).Restart, "after a crash": (*rig).Crash} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, rollup.Config{Rules: []rollup.Rule{removed, other}})
			r.scrape(10, 120, "x,job=a,i=1", "x,job=a,i=2")
			r.scrape(130, 150, "x,job=a,i=1", "x,job=a,i=2", "x,job=b")
			r.deploy(other)
			then(r)
			r.scrape(160, 170, "x,job=a,i=1")
			r.Restart()
			r.scrape(180, 300, "x,job=a,i=1")
			r.want(t, `total1h{job="a"} 125:0 125:280 125:stale`, `total1h{job="b"} 125:0 125:20 125:stale`,
				`total1m{job="a"} 0:0 60:100 120:220 125:280 125:stale`, `total1m{job="b"} 125:0 125:20 125:stale`)
		})
	}
}

// The receiver changes to the new rule later than the collector. Until then, the server gets the series itself.
func TestResultsReplaceWhatNoLongerPasses(t *testing.T) {
	other := rollup.Rule{Name: "other", Match: "y", Every: seconds(60), Outputs: []rollup.Output{rollup.Last}}
	for output, want := range map[rollup.Output]map[float64]string{
		rollup.Total: {150: "x{} 150:0 240:90 300:150 360:210", 270: "x{} 240:0 300:30 360:90"},
		rollup.Last:  {150: "x{} 240:240 300:300 360:360", 270: "x{} 300:300 360:360"},
	} {
		for passesUntil, want := range want {
			r := newRig(t, 2, rollup.Config{Rules: []rollup.Rule{other}})
			for at := 10.0; at <= 400; at += 10 {
				p := point("x,pod=1", at, at)
				p.Passed = at <= passesUntil
				r.live(p)
				switch at {
				case 150:
					r.deploy(other, rollup.Rule{Name: "r", Match: "x", Without: []string{"pod"}, Every: seconds(60), Outputs: []rollup.Output{output}, As: "{metric}"})
				case 170, 240:
					r.Restart()
				}
			}
			r.want(t, want)
			r.wantDropped(t, "late-sample", 0)
		}
	}
}

func TestResultsThatComeBackDoNotCount(t *testing.T) {
	rule := rollup.Rule{Name: "r", Match: "x", Without: []string{"pod"}, Every: seconds(60), Outputs: []rollup.Output{rollup.Total}, As: "{metric}"}
	r := newRig(t, 2, rollup.Config{Rules: []rollup.Rule{rule}})
	last := 0.0
	output := r.Output(results)
	for at := 10.0; at <= 630; at += 10 {
		r.live(point("x,pod=1", at, at))
		for _, result := range output.Read() {
			last = result.Value.Value
			r.send(noon+int64(at)*second, point("x", float64(result.Value.Time.UnixMilli()-noon)/1000, last))
		}
	}
	if last != 590 {
		t.Errorf("the last total is %v", last)
	}
}

func TestNewRuleIgnoresClocksOfOtherSeries(t *testing.T) {
	other := rollup.Rule{Name: "other", Match: "y", Every: seconds(60), Outputs: []rollup.Output{rollup.Last}}
	r := newRig(t, 1, rollup.Config{Rules: []rollup.Rule{other}})
	r.send(noon, point("ahead", 590, 1))
	r.scrape(10, 150, "x")
	r.deploy(other, oneRule(rollup.Increase).Rules[0])
	r.scrape(160, 340, "x")
	r.want(t, "r:x:increase1m{} 240:60 300:60")
}
