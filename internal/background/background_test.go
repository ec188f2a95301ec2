package background

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopWaitsForAllFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var returned atomic.Int32
		slowToStop := func(ctx context.Context) {
			<-ctx.Done()
			<-time.After(time.Minute)
			returned.Add(1)
		}
		stop := Go(t.Context(), slowToStop, slowToStop)
		stop()
		if n := returned.Load(); n != 2 {
			t.Errorf("stop returned after %d of 2 functions", n)
		}
		stop()
	})
}

func TestEveryStepsUntilItIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var steps atomic.Int32
		stop := Every(time.Second, func(time.Time) { steps.Add(1) })
		<-time.After(2500 * time.Millisecond)
		stop()
		<-time.After(time.Minute)
		if n := steps.Load(); n != 2 {
			t.Errorf("there were %d steps, want 2", n)
		}
	})
}
