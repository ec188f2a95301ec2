package symptom

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// fallsBehindAt returns the first second of an hour at which a backlog falls behind, or 0. step returns the numbers of records that have arrived
// and were processed up to a second.
func fallsBehindAt(step func(second int64) (end, done int64)) int64 {
	var h history
	for second := range int64(3600) {
		end, done := step(second)
		if second%10 == 0 {
			h.trend.add(sample{end: end, lag: end - done})
			if h.fallsBehind() {
				return second
			}
		}
	}
	return 0
}

func TestReaderWithSlowStepsThatKeepsUpDoesNotFallBehind(t *testing.T) {
	for takes := int64(5); takes <= 60; takes++ {
		random := rand.New(rand.NewPCG(1, uint64(takes)))
		var done, writing, until int64
		if at := fallsBehindAt(func(second int64) (int64, int64) {
			if second >= until { // each write takes all records that have arrived
				done = writing
				writing = 10 * second
				until = second + takes + random.Int64N(3)
			}
			return 10 * second, done
		}); at > 0 {
			t.Errorf("with writes of %d seconds, it falls behind at second %d", takes, at)
		}
	}
}

// The app is so busy that no sample finds its backlog empty. For one minute, it receives three times what it can process.
// Afterwards the backlog shrinks, or stays level while the spare capacity goes to another partition.
func TestRushInABusyAppDoesNotFallBehind(t *testing.T) {
	const usual, rush = 40, 150
	for _, capacity := range []int64{usual, 50} {
		for begin := int64(120); begin < 150; begin++ {
			random := rand.New(rand.NewPCG(1, uint64(begin)))
			var end, done int64
			if at := fallsBehindAt(func(second int64) (int64, int64) {
				end += usual
				if second >= begin && second < begin+60 {
					end += rush - usual
				}
				done = min(done+capacity, end)
				return end, done - 1 - random.Int64N(10)
			}); at > 0 {
				t.Errorf("with a capacity of %d and a rush at second %d, it falls behind at second %d", capacity, begin, at)
			}
		}
	}
}

func TestSlowReaderFallsBehind(t *testing.T) {
	var got []int64
	for _, percent := range []int64{50, 80, 95, 100} {
		got = append(got, fallsBehindAt(func(second int64) (int64, int64) { return 100 * second, percent * second }))
	}
	if want := []int64{110, 160, 1190, 0}; !slices.Equal(got, want) {
		t.Errorf("they fall behind at the seconds %v, want %v", got, want)
	}
}
