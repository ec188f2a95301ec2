package workqueue

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueRunsInOrderAndSettlesBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []int
		q := Queue{Settle: func() { got = append(got, -1) }}
		put := func(n int) {
			if !q.Put(func() { time.Sleep(time.Second); got = append(got, n) }) {
				t.Errorf("%d was refused", n)
			}
		}
		put(0)
		synctest.Wait() // the next two are a batch
		put(1)
		put(2)
		q.Close(func() { got = append(got, 3) })
		if q.Put(func() { t.Error("it runs after the end") }) {
			t.Error("a closed queue accepts a function")
		}
		synctest.Wait()
		if want := []int{0, -1, 1, 2, 3, -1}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
