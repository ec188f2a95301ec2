package httpsource_test

import (
	"fmt"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source/httpsource"
)

func ExampleJSON() {
	type Click struct{ User, Page string }
	t := topology.New()
	clicks := t.FromSource("clicks", httpsource.JSON[Click]("127.0.0.1:8090").KeyBy(func(c Click) string { return c.User }))
	clicks.GroupByKey().Count("clicks-per-user")

	_, err := t.Build() // the port opens when the app starts
	fmt.Println(err)
	// Output: <nil>
}
