package plan_test

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
)

// The names of the internal topics follow from the names in the topology.
func Example() {
	fmt.Println(plan.RepartitionTopic("shop", "by-customer"))
	fmt.Println(plan.ChangelogTopic("shop", state.Spec{Name: "totals"}))
	fmt.Println(plan.TaskID{SubTopology: 1, Partition: 3})
	// Output:
	// shop-by-customer-repartition
	// shop-totals-changelog
	// 1_3
}
