package checkpoint

import (
	"testing"

	"pgregory.net/rapid"
)

func failureAt(operator NameSum, time int64) FailureSpan {
	return FailureSpan{Operator: operator, First: time, Last: time, Count: 1}
}

// However the spans are merged, a rebuild must never be blamed for a record on which the app has failed too.
func TestOnlyNewFailuresCount(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var app, rebuild Failures
		var onlyInApp, onlyInRebuild int64
		for range rapid.IntRange(0, 100).Draw(t, "failures") {
			failure := failureAt(NameSum(rapid.IntRange(0, 12).Draw(t, "operator")), rapid.Int64Range(0, 1000).Draw(t, "time"))
			switch rapid.SampledFrom([]string{"both", "both", "both", "app", "rebuild"}).Draw(t, "in") {
			case "app":
				app = app.With(failure)
				onlyInApp++
			case "rebuild":
				rebuild = rebuild.With(failure)
				onlyInRebuild++
			default:
				app = app.With(failure)
				rebuild = rebuild.With(failure)
			}
		}
		if got := rebuild.Beyond(app).Total(); got > onlyInRebuild || got < onlyInRebuild-onlyInApp {
			t.Fatalf("got %d new failures, but %d are new and %d are gone", got, onlyInRebuild, onlyInApp)
		}
	})
}

func TestExpiredFailuresHideFewNewOnes(t *testing.T) {
	const hour = 3_600_000
	const week, year = 168, 8760 // in hours
	var app, rebuild Failures
	for h := range int64(year) {
		app = app.With(failureAt(AtSource, h*hour))
		if h >= year-week {
			rebuild = rebuild.With(failureAt(AtSource, h*hour))
		}
	}
	for ms := range int64(10 * week) {
		rebuild = rebuild.With(failureAt(AtSource, (year-week)*hour+ms))
	}
	if rebuild.Beyond(app).Total() == 0 {
		t.Errorf("ten times a week's usual failures go unnoticed among %+v", app)
	}
}
