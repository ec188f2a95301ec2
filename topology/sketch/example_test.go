package sketch_test

import (
	"fmt"

	"github.com/leatlog/leat/topology/sketch"
)

type Request struct {
	User, Page string
	Millis     float64
}

type Stats struct {
	Millis sketch.Quantiles
	Users  sketch.Distinct
	Pages  sketch.TopK
}

// Add is the function for Aggregate.
func (s Stats) Add(r Request) Stats {
	s.Millis.Add(r.Millis)
	s.Users.Add(r.User)
	s.Pages.Add(r.Page)
	return s
}

// Merged combines two Stats. Pass it to topology.Merger or Reduce.
func (s Stats) Merged(other Stats) Stats {
	return Stats{s.Millis.Merged(other.Millis), s.Users.Merged(other.Users), s.Pages.Merged(other.Pages)}
}

func Example() {
	first := Stats{}.Add(Request{"ann", "/", 10}).Add(Request{"ben", "/cart", 20})
	second := Stats{}.Add(Request{"ann", "/", 900})
	both := first.Merged(second)
	fmt.Printf("median %.0f ms, %d users, top page %v\n", both.Millis.Quantile(0.5), both.Users.Count(), both.Pages.Top(1))
	// Output: median 20 ms, 2 users, top page [{/ 2}]
}
