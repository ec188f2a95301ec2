package stream_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology"
)

// migrating is like [redriving.program], but later versions keep the total's rows, so that they need no old input.
func (r *redriving) migrating(version int, bad string) *topology.Plan {
	return planOf(r.t, func(from func(string) texts) {
		s := from(r.in)
		if r.before != nil {
			s = r.before(s)
		}
		s = r.check(s, "check", bad)
		if r.after != nil {
			s = r.after(s)
		}
		option := topology.SerdeOption(topology.Version(1))
		if version > 1 {
			option = topology.Migrate(2, func(letters string) string { return letters })
		}
		s.To(textTopic(r.events))
		s.GroupByKey().Reduce("kept", concatenate).To(textTopic(r.kept))
		s.GroupByKey().Aggregate("all", concatenate, option).To(textTopic(r.rows))
	})
}

// rollbackShapes returns apps whose input has lost its first record, "a".
func rollbackShapes(t *testing.T, test func(*redriving)) {
	spread := func(s texts) texts { return s.Repartition("spread") }
	for name, shape := range map[string]redriving{
		"in one task":           {},
		"from a repartition":    {before: spread},
		"through a repartition": {after: spread},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "through a repartition" {
				slow.Test(t)
			}
			r := newRedriving(t)
			r.before = shape.before
			r.after = shape.after
			r.produce(r.in, row("k", "a", 1))
			r.run(r.migrating(1, ""))
			r.expire(1)
			test(r)
		})
	}
}

// Only the second version accepts x, only the first accepts y, and neither accepts z.
func TestRollbackKeepsALetterForEachMissingRecord(t *testing.T) {
	slow.Test(t)
	rollbackShapes(t, func(r *redriving) {
		r.run(r.migrating(2, "yz"))
		r.produce(r.in, row("k", "x", 2), row("k", "y", 3), row("k", "z", 4))
		r.run(r.migrating(2, "yz"))
		r.expect(r.dead, "k=y k=z")

		r.run(r.migrating(1, "xz"))
		r.awaitRows(r.rows, map[string]string{"k": "ay"})
		r.expect(r.dead, "k=x")

		r.run(r.migrating(2, ""))
		r.redrive(r.dead, 3)
		r.run(r.migrating(2, ""))
		r.awaitRows(r.rows, map[string]string{"k": "ayzx"})
		r.awaitRows(r.kept, map[string]string{"k": "axyz"})
		r.expect(r.events, "k=a k=x k=y k=z")
		r.expect(r.dead, "")
	})
}

// All three letters predate the deploy. The second version accepts x and y, and the first has been fixed to accept x.
func TestRollbackRepeatsRedrives(t *testing.T) {
	rollbackShapes(t, func(r *redriving) {
		r.produce(r.in, row("k", "x", 2), row("k", "y", 3), row("k", "z", 4))
		r.run(r.migrating(1, "xyz"))
		r.run(r.migrating(2, "z"))
		r.redrive(r.dead, 3)
		r.run(r.migrating(2, "z"))

		r.run(r.migrating(1, "yz"))
		r.awaitRows(r.rows, map[string]string{"k": "ax"})

		r.redrive(r.dead, 3) // z has one letter for the total, and one for everything else
		r.run(r.migrating(1, ""))
		r.awaitRows(r.rows, map[string]string{"k": "axyz"})
		r.awaitRows(r.kept, map[string]string{"k": "axyz"})
		r.expect(r.events, "k=a k=x k=y k=z")
		if report := must(admin.Redrive(r.t.Context(), r.appConfig(), r.dead, admin.RedriveOptions{DryRun: true}))(r.t); report.Redriven+report.Expired > 0 {
			r.t.Errorf("letters are still waiting: %+v", report)
		}
	})
}

// The app's Distinct has seen x under the second version. The total must still receive x, but neither of the duplicates.
func TestRollbackLettersPassAKeptDistinctOnce(t *testing.T) {
	slow.Test(t)
	r := newRedriving(t)
	r.after = func(s texts) texts { return s.Distinct("seen", time.Hour) }
	r.produce(r.in, row("first", "a", 1))
	r.run(r.migrating(1, "x"))
	r.run(r.migrating(2, ""))
	r.produce(r.in, row("k", "x", 2), row("k", "x", 3), row("first", "x", 4))
	r.run(r.migrating(2, ""))
	r.run(r.migrating(1, "x"))
	r.awaitRows(r.rows, map[string]string{"first": "a"})

	r.redrive(r.dead, 3)
	r.run(r.migrating(1, ""))
	r.awaitRows(r.rows, map[string]string{"first": "a", "k": "x"})
	r.expect(r.events, "first=a k=x")
}

// One input record has three elements, and both versions reject the first. The letters must also survive a restore.
func TestRollbackTellsTheElementsOfARecordApart(t *testing.T) {
	slow.Test(t)
	r := newRedriving(t)
	r.before = func(s texts) texts { return s.FlatMapValues(func(v string) []string { return strings.Split(v, "") }) }
	r.produce(r.in, row("k", "a", 1))
	r.run(r.migrating(1, ""))
	r.produce(r.in, row("k", "xyz", 2))
	r.run(r.migrating(2, "x"))
	r.run(r.migrating(1, "xyz"))
	dir := t.TempDir()
	must(admin.Save(t.Context(), r.appConfig(), dir, admin.SaveOptions{}))(t)
	must(admin.Restore(t.Context(), r.appConfig(), dir, admin.RestoreOptions{}))(t)
	r.redrive(r.dead, 3)
	r.run(r.migrating(1, ""))
	r.awaitRows(r.rows, map[string]string{"k": "axyz"})
	r.expect(r.events, "k=a k=x k=y k=z")
}

// The Distinct catches up, and so needs x. But the output has received x from the second version.
func TestRollbackLettersDoNotRepeatAStatefulOperatorsRecords(t *testing.T) {
	slow.Test(t)
	r := newRedriving(t)
	program := func(version int, bad string) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			r.check(from(r.in), "check", bad).Distinct("seen", time.Hour, topology.Version(version)).MapValues(strings.ToUpper).To(textTopic(r.events))
		})
	}
	r.produce(r.in, row("first", "a", 1))
	r.run(program(1, "x"))
	r.produce(r.in, row("k", "x", 2))
	r.run(program(2, ""))
	r.run(program(1, "x"))
	r.redrive(r.dead, 1)
	r.run(program(1, ""))
	r.produce(r.in, row("k", "duplicate", 3))
	r.run(program(1, ""))
	r.expect(r.events, "first=A k=X")
}

// The second version is stuck on x, so x fails both in the rollback's rebuild and in the app afterward.
func TestRollbackCountsARecordInFlightOnce(t *testing.T) {
	slow.Test(t)
	r := newRedriving(t)
	var isStuck atomic.Bool
	r.before = func(s texts) texts {
		return s.Repartition("spread").MapValuesRecord(func(record *topology.Record[string, string]) (string, error) {
			if isStuck.Load() {
				return "", topology.Temporary(strconv.ErrRange)
			}
			return record.Value, nil
		})
	}
	r.produce(r.in, row("k", "a", 1))
	r.run(r.migrating(1, "x"))
	r.run(r.migrating(2, ""))
	isStuck.Store(true)
	r.produce(r.in, row("k", "x", 2))
	app := r.start(r.migrating(2, ""), nil)
	await.True(t, "x is in flight", func() bool {
		m := must(plantopic.ReadManifest(t.Context(), r.client, r.appConfig().AppID))(t)
		return len(must(plantopic.Waiting(t.Context(), r.client, m.App, m.DrainablePlaces()))(t)) > 0
	})
	app.stoppedWithoutDrain()
	isStuck.Store(false)

	r.run(r.migrating(1, "x"))
	must(admin.Redrive(t.Context(), r.appConfig(), r.dead, admin.RedriveOptions{}))(t)
	r.run(r.migrating(1, ""))
	r.awaitRows(r.rows, map[string]string{"k": "ax"})
	r.expect(r.events, "k=a k=x")
}

// The letter holds the input record, which now has to pass a repartition and a Distinct. The archive already has it.
func TestLettersPassANewDistinct(t *testing.T) {
	slow.Test(t)
	for name, isRebuilt := range map[string]bool{"rebuilt": true, "started empty": false} {
		t.Run(name, func(t *testing.T) {
			r := newRedriving(t)
			archive := r.topic("archive", 1)
			program := func(hasDistinct bool, bad string) *topology.Plan {
				return planOf(t, func(from func(string) texts) {
					s := from(r.in).MapValues(func(v string) string { return v })
					if hasDistinct {
						s = s.Repartition("by-id").Distinct("seen", time.Hour)
					}
					s.To(textTopic(archive))
					s = r.check(s, "check", bad)
					s.To(textTopic(r.events))
					s.GroupByKey().Reduce("all", concatenate).To(textTopic(r.rows))
				})
			}
			r.produce(r.in, row("first", "a", 1))
			r.run(program(false, "x"))
			r.produce(r.in, row("k", "x", 2))
			r.run(program(false, "x"))
			r.expect(archive, "first=a k=x")
			if !isRebuilt {
				r.expire(1)
			}
			r.run(program(true, ""))
			r.redrive(r.dead, 1)
			r.run(program(true, ""))
			r.awaitRows(r.rows, map[string]string{"first": "a", "k": "x"})
			r.expect(r.events, "first=a k=x")
			r.expect(archive, "")
			r.expect(r.dead, "k=x")
		})
	}
}

// Each version rejects a random set of records. In the end, every record must have reached each store and output exactly once.
func TestLettersInRandomHistories(t *testing.T) {
	slow.Test(t)
	for seed := range slow.Rounds(3, 12) {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			r := newRedriving(t)
			spread := func(s texts) texts { return s.Repartition("spread") }
			var sent, bad, badLater string
			unique := func(s texts) texts {
				byValue := s.Map(func(_, v string) (string, string) { return v, v }).Repartition("by-value")
				return byValue.Distinct("seen", time.Hour).Map(func(_, v string) (string, string) { return "k", v })
			}
			hasDistinct := seed%3 == 1
			if throttles := seed%3 == 2; throttles { // all records have the same key, but are too far apart to be duplicates
				after := r.after
				r.after = func(s texts) texts { return after(s.Distinct("throttle", 500*time.Millisecond)) }
			}
			r.before = []func(texts) texts{nil, spread}[random.IntN(2)]
			if hasDistinct {
				r.before = unique
			}
			r.after = func(s texts) texts { return r.check(s.Repartition("later"), "second", badLater) }
			redrive := func() int64 {
				report := must(admin.Redrive(t.Context(), r.appConfig(), r.dead, admin.RedriveOptions{}))(t)
				return report.Redriven + report.Expired
			}
			someOf := func(all string) string {
				return strings.Map(func(c rune) rune { return []rune{c, -1, -1}[random.IntN(3)] }, all)
			}
			const records = "abcdefghijklmnopqrst"
			version := 1
			for step := range len(records) / 2 {
				for _, value := range strings.Split(records[2*step:2*step+2], "") {
					sent += value
					r.produce(r.in, row("k", value, int64(len(sent))))
					if hasDistinct { // repeat an earlier record
						r.produce(r.in, row("k", string(sent[random.IntN(len(sent))]), int64(len(sent))))
					}
				}
				if random.IntN(2) == 0 {
					redrive()
				}
				bad = someOf(records)
				badLater = someOf(someOf(records))
				t.Logf("version %d rejects %q and %q", version, bad, badLater)
				r.run(r.migrating(version, bad))
				if step == 0 {
					r.deleteAllRecords(r.in)
				}
				if random.IntN(3) > 0 {
					version = 3 - version
				}
			}
			badLater = ""
			r.run(r.migrating(version, ""))
			redrive()
			r.run(r.migrating(version, ""))
			if waiting := redrive(); waiting > 0 {
				t.Errorf("%d letters are still waiting", waiting)
			}
			r.expect(r.events, "k="+strings.Join(strings.Split(sent, ""), " k="))
			for _, topic := range []string{r.rows, r.kept} {
				if got := slices.Sorted(strings.SplitSeq(r.lastValue(topic), "")); strings.Join(got, "") != sent {
					t.Errorf("topic %s has the records %v", topic, got)
				}
			}
		})
	}
}

func (r *redriving) lastValue(topic string) (value string) {
	err := r.client.ReadCommitted(r.t.Context(), client.Partition{Topic: topic}, 0, client.LatestOffset, func(record *plan.Record) error {
		value = string(record.Value)
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return value
}
