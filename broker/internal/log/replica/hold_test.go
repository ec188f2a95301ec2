package replica

import (
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// sinkFunc is a sink that calls a function.
type sinkFunc func()

func (f sinkFunc) Appended(int, *kerr.Error, int64, int64, int64) { f() }

// A hold's timer can be in the middle of releasing it when the next round begins. The next hold must not begin before the
// timer is done, or the timer would release a partition from that hold.
func TestSecondReleaseWaitsForTheFirst(t *testing.T) {
	w := newWorld(t, vfs.NewMem(), nil, func(cfg *Config) { cfg.Flush = FlushOS })
	defer w.close()
	w.create("orders", 2)
	hold := w.manager.Hold()
	last := w.replica("orders", 1)
	lastIsHeld := func() bool {
		last.mu.Lock()
		defer last.mu.Unlock()
		return last.core.holding
	}
	heldAfterSecond := make(chan bool, 1)
	w.replica("orders", 0).Append(batch("held"), 1, time.Time{}, 0, sinkFunc(func() { // called by the first release
		calling := make(chan struct{})
		go func() {
			close(calling)
			hold.Release()
			heldAfterSecond <- lastIsHeld()
		}()
		<-calling
		for range 1000 { // give the second call the chance to return too early
			runtime.Gosched()
		}
	}))
	if !hold.Release() {
		t.Error("the first release reports that the hold had ended")
	}
	if <-heldAfterSecond {
		t.Error("the second release returned while a partition was still held")
	}
}

func TestAHoldDelaysDeletions(t *testing.T) {
	r := leaderWithRecords(t, led("orders", 0, 1, 1, 1))
	hold := r.manager.Hold()
	answered := make(chan *kerr.Error, 1)
	r.DeleteBefore(2, time.Now().Add(time.Minute), func(_ int64, err *kerr.Error) { answered <- err })
	if len(answered) > 0 {
		t.Error("a deletion that the backup lacks is acknowledged during the hold")
	}
	hold.Release()
	if err := <-answered; err != nil {
		t.Error(err)
	}
}
