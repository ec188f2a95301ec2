package stream_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/redrive"
)

// letterHistory is an app in which each record fails until the program is fixed. Small letters fail before a repartition,
// and capitals behind it.
type letterHistory struct {
	*redriving
	hasStore bool
	// sent has one character for each record.
	sent string
}

func (h *letterHistory) runRejecting(bad string) {
	h.run(planOf(h.t, func(from func(string) texts) {
		s := h.check(from(h.in), "first", strings.ToLower(bad))
		s = h.check(s.Repartition("spread"), "second", strings.ToUpper(bad))
		s.To(textTopic(h.events))
		if h.hasStore {
			s.GroupByKey().Reduce("all", concatenate).To(textTopic(h.rows))
		}
	}))
}

func (h *letterHistory) failTwoMore() {
	small := string(rune('a' + len(h.sent)/2))
	for _, value := range []string{small, strings.ToUpper(small)} {
		h.sent += value
		h.produce(h.in, row("k", value, int64(len(h.sent))))
	}
	h.runRejecting(h.sent)
}

func (h *letterHistory) queueRedrive() {
	must(admin.Redrive(h.t.Context(), h.appConfig(), h.dead, admin.RedriveOptions{}))(h.t)
}

// reset accepts that a store loses expired input, but follows the advice for queued redrives.
func (h *letterHistory) reset(offset int64) {
	cfg := h.appConfig()
	var options admin.ResetOptions
	if !h.hasStore {
		options.Offset = offset
	}
	if _, err := admin.Reset(h.t.Context(), cfg, options); err != nil && strings.Contains(err.Error(), "redriven dead letters") {
		h.runRejecting(h.sent)
	}
	cfg.AcceptLostRecords = true
	must(admin.Reset(h.t.Context(), cfg, options))(h.t)
}

// waiting returns the values of the dead letters that are still waiting.
func (h *letterHistory) waiting() (values string) {
	collect := func(_ int32, letter *plan.Record, _ bool) error {
		values += string(letter.Value)
		return nil
	}
	must(redrive.Run(h.t.Context(), h.client, redrive.Options{App: h.appConfig().AppID, Topic: h.dead, DryRun: true, Each: collect}))(h.t)
	return values
}

// Whatever mix of retention, redrives and resets an app goes through, no failed record is lost or counted twice.
func TestGeneratedHistoriesOfDeadLetters(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for seed := range slow.Rounds[uint64](2, 40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			h := &letterHistory{redriving: newRedriving(t), hasStore: seed%2 == 0}
			hasExpiredInput := false
			for range 1 + random.IntN(2) {
				h.failTwoMore()
				if random.IntN(3) == 0 {
					h.deleteAllRecords(h.in)
					hasExpiredInput = true
					h.failTwoMore()
				}
				if random.IntN(2) == 0 {
					h.queueRedrive()
				}
				if random.IntN(2) == 0 {
					h.failTwoMore()
				}
				h.reset(random.Int64N(int64(len(h.sent)) + 1))
			}
			h.runRejecting("")
			h.queueRedrive()
			h.runRejecting("")

			waiting := h.waiting()
			if mayBeInDoubt := h.hasStore && hasExpiredInput; waiting != "" && !mayBeInDoubt {
				t.Errorf("the letters %q can't be redriven", waiting)
			}
			delivered := h.written(h.events)
			rows := h.written(h.rows)
			for value := range strings.SplitSeq(h.sent, "") {
				if !slices.Contains(delivered, "k="+value) && !strings.Contains(waiting, value) {
					t.Errorf("record %s is lost", value)
				}
				if slices.ContainsFunc(rows, func(row string) bool { return strings.Count(row, value) > 1 }) {
					t.Errorf("record %s is counted twice in %q", value, rows)
				}
			}
		})
	}
}
