package longevity

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// joins has a left and an outer join. Like the other apps of the upgrade tests, it must keep its meaning and its names.
func joins() *topology.Topology {
	t := topology.New()
	placed, paid := t.From(orders), t.From(payments)
	within := topology.Within(20 * time.Second).Grace(0)
	placed.LeftJoin("left", paid, within, func(o Order, how string, _ bool) string {
		return fmt.Sprintf("left %d+%s", o.Cents, how)
	}).To(reports)
	placed.OuterJoin("outer", paid, within, func(o Order, _ bool, how string, _ bool) string {
		return fmt.Sprintf("outer %d+%s", o.Cents, how)
	}).To(reports)
	return t
}

// TestUpgradeOfJoins checks that each record that waits in a join's store gets exactly one result. Leat 0.2 had no index of
// these records.
func TestUpgradeOfJoins(t *testing.T) {
	slow.Extra(t)
	upgrade{dir: "testdata/joins", apps: []string{"joins"}, begin: (*site).beginJoins, finish: (*site).finishJoins}.test(t)
}

// passTime writes pairs to all partitions, and waits until the joins have processed them. Their orders have as many cents as
// the time has seconds.
func (s *site) passTime(second int) {
	var want []string
	for _, key := range []string{"a", "b", "c", "d"} {
		write(s, orders, second, key, Order{Cents: int64(second)})
		write(s, payments, second, key, "clock")
		want = append(want, fmt.Sprintf("%s left %d+clock", key, second), fmt.Sprintf("%s outer %d+clock", key, second))
	}
	s.awaitReports(want...)
}

func (s *site) beginJoins() {
	defer s.start("joins")()
	awaitTopic(s, orders)
	awaitTopic(s, payments)
	write(s, orders, 10, "overdue", Order{Cents: 1})
	write(s, orders, 40, "paid", Order{Cents: 2})
	write(s, orders, 41, "paid-later", Order{Cents: 3})
	write(s, orders, 42, "unpaid", Order{Cents: 4})
	write(s, orders, 43, "unpaid", Order{Cents: 5})
	write(s, payments, 44, "paid", "card")
	write(s, payments, 45, "stray", "cash")
	write(s, payments, 46, "ordered-later", "cash")
	s.passTime(50)
	s.awaitReports("overdue left 1+", "overdue outer 1+")
}

func (s *site) finishJoins() {
	before := s.joinResults()
	write(s, payments, 55, "paid-later", "card")
	write(s, orders, 56, "ordered-later", Order{Cents: 6})
	defer s.start("joins")()
	s.passTime(130)
	got := slices.DeleteFunc(s.joinResults(), func(line string) bool { return strings.HasSuffix(line, "+clock") })
	for _, line := range before {
		if at := slices.Index(got, line); at >= 0 {
			got = slices.Delete(got, at, at+1)
		}
	}
	slices.Sort(got)
	want := []string{
		"ordered-later left 6+cash", "ordered-later outer 6+cash", "paid-later left 3+card", "paid-later outer 3+card",
		"stray outer 0+cash", "unpaid left 4+", "unpaid left 5+", "unpaid outer 4+", "unpaid outer 5+",
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the new results are\n%q, want\n%q", got, want)
	}
}

// awaitTopic waits until an app has created a topic.
func awaitTopic[V any](s *site, topic topology.Topic[string, V]) {
	await.True(s.t, "topic "+topic.Name+" exists", func() bool {
		for _, err := range stream.Read(s.t.Context(), s.config, topic, stream.UntilEnd()) {
			return err == nil
		}
		return true
	})
}

func (s *site) joinResults() (lines []string) {
	for r, err := range stream.Read(s.t.Context(), s.config, reports, stream.UntilEnd()) {
		must(s.t, err)
		lines = append(lines, r.Key+" "+r.Value)
	}
	return lines
}
