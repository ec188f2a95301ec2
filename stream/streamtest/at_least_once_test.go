package streamtest_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
)

func TestStateNeedsTransactions(t *testing.T) {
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
		if err == nil || !strings.Contains(err.Error(), "remove Config.Guarantee") {
			t.Errorf("%s: got %v", name, err)
		}
		if name == "processor" && (err == nil || !strings.Contains(err.Error(), `"last", "timers"`)) {
			t.Errorf("the error must name each store: %v", err)
		}
	}
}
