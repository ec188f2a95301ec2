package streamtest_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
)

// After a crash in a commit, the store cannot tell what the readers of a table have seen. So each removal is emitted.
func TestRemovalSurvivesHalfACommit(t *testing.T) {
	top := topology.New()
	top.From(eventsTopic).ToTable("last").To(resultsTopic)
	s := newScenario(t, top, streamtest.ManualCommit())
	s.events.Send("a", "1", atSecond(1))
	s.expect("1")
	s.events.SendNull("a", atSecond(2))
	s.CrashInCommit()
	s.expect("", "")
}

func TestOperatorsThatNeedTransactions(t *testing.T) {
	operators := maps.Clone(keepers)
	operators["distinct"] = func(in *payments, _ keeping) *payments { return in.Distinct("seen", time.Minute) }
	operators["time-to-live"] = func(in *payments, _ keeping) *payments {
		return in.ToTable("last", topology.TTL(time.Minute)).Stream()
	}
	for name, operator := range operators {
		top := topology.New()
		operator(top.From(paymentsTopic), keeping{option: noMigration}).To(paidTopic)
		built, err := top.Build()
		if err != nil {
			t.Fatal(err)
		}
		err = plan.Open(built).CheckAtLeastOnce()
		if accepted := slices.Contains([]string{"reduce", "partial aggregates", "first", "table"}, name); accepted != (err == nil) {
			t.Errorf("%s: got %v", name, err)
		}
		if name == "processor" && (err == nil || !strings.Contains(err.Error(), `"last" (store), "timers" (timers`)) {
			t.Errorf("the error must name each store: %v", err)
		}
	}
}
