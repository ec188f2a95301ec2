package topology_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// This app raises an alert if its producer dies, if too few clicks match a user, or if too many clicks are late.
func ExampleStream_Expect() {
	clicks := topology.NewTopic("clicks", serde.String, serde.String)
	users := topology.NewTopic("users", serde.String, serde.String)
	countryOf := func(_, country string) string { return country }

	t := topology.New()
	t.From(clicks).
		Expect(topology.RecordsEvery(5*time.Minute)).
		JoinTable(t.From(users).ToTable("countries"), countryOf).
		Expect(topology.MatchedAtLeast(0.9)).
		GroupBy("by-country", topology.Identity).Window(topology.Tumbling(time.Minute)).Count("counts").
		Expect(topology.LateAtMost(0.01).Over(time.Hour))

	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
