package callslots

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// secondOfWork fails if its context ends within a second.
type secondOfWork struct{ plan.Work }

func (secondOfWork) Run(ctx context.Context) error {
	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
	return ctx.Err()
}

func TestCallsRunInOrderWithTheirWholeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool Pool
		var calls sync.WaitGroup
		for i := range 10 {
			for _, operator := range []string{"a", "b"} {
				slot := &plan.CallSlot{Limit: plan.CallLimit{Operator: operator, Calls: 2}}
				calls.Go(func() {
					err := pool.Run(t.Context(), plan.Call{Work: secondOfWork{}, Timeout: 2 * time.Second, Slot: slot})
					if want := time.Duration(i/2) * time.Second; err != nil || slot.Waited() != want {
						t.Errorf("call %d has waited for %v, want %v (%v)", i, slot.Waited(), want, err)
					}
				})
				synctest.Wait()
				if slot.IsWaiting() != (i >= 2) {
					t.Errorf("call %d: IsWaiting is %t", i, slot.IsWaiting())
				}
			}
		}
		calls.Wait()
	})
}

func TestRateLimitSpacesCallsEvenly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval = 100 * time.Millisecond
		var pool Pool
		var calls sync.WaitGroup
		run := func(ctx context.Context, want time.Duration) {
			slot := &plan.CallSlot{Limit: plan.CallLimit{Operator: "a", Interval: interval}}
			calls.Go(func() {
				err := pool.Run(ctx, plan.Call{Work: secondOfWork{}, Timeout: time.Second + 1, Slot: slot})
				if err != ctx.Err() || slot.Waited() != want {
					t.Errorf("a call has waited for %v, want %v (%v)", slot.Waited(), want, err)
				}
			})
			synctest.Wait()
		}
		for range 2 { // the pause between the rounds doesn't allow a burst
			canceled, cancel := context.WithCancel(t.Context())
			run(t.Context(), 0)
			run(canceled, 0)
			for i := range 5 {
				run(t.Context(), time.Duration(i+1)*interval)
			}
			cancel()
			calls.Wait()
		}
	})
}
