package schedule_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
)

// openSortedShop returns a shop in which ann lives in Oslo, and whose sorted topic of cities has become idle.
func openSortedShop(t *testing.T, bound time.Duration, repartitions bool) shop {
	s := openShop(t, func(top *topology.Topology) {
		cities := top.From(topic("cities"), topology.Disorder(bound))
		if repartitions {
			cities = cities.Repartition("rows")
		}
		lookUp(top.From(topic("orders")), cities.ToTable("city"))
	})
	s.write("cities", "ann", "Oslo", s.Now())
	s.Settle(0)
	s.Settle(2 * max(bound, time.Minute))
	return s
}

func TestIdleSortedTopicIsAwaitedForItsBound(t *testing.T) {
	for _, repartitions := range []bool{false, true} {
		s := openSortedShop(t, 4*time.Second, repartitions)
		ordered := s.Now()
		s.write("orders", "ann", "order", ordered)
		s.run(2 * time.Second)
		s.expect("")
		s.write("cities", "ann", "Rome", ordered.Add(-time.Millisecond))
		s.Settle(0)
		s.Settle(time.Minute)
		s.expect("Rome")
	}
}

func TestWaitForStragglersEndsAtTheBoundOrTheIdleTime(t *testing.T) {
	for bound, wait := range map[time.Duration]time.Duration{4 * time.Second: 4 * time.Second, time.Hour: 30 * time.Second} {
		for _, repartitions := range []bool{false, true} {
			s := openSortedShop(t, bound, repartitions)
			s.write("orders", "ann", "order", s.Now())
			s.run(wait - 2*time.Second)
			s.expect("")
			s.run(4 * time.Second)
			s.expect("Oslo")
		}
	}
}
