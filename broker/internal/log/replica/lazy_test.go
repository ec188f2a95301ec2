package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// successCounter counts the acknowledged appends.
type successCounter int64

func (c *successCounter) Appended(_ int, err *kerr.Error, _, _, _ int64) {
	if err == nil {
		*c++
	}
}

func TestLazyAppendIsAcknowledgedAfterALaterSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		syncs := make(heldSyncs, 10)
		w := newWorld(t, vfs.NewMem(), nil, func(c *Config) { c.Committer = syncs })
		defer w.close()
		w.create("orders", 1)
		r := w.replica("orders", 0)
		newBatch := func() []byte {
			b := record.NewBuilder(record.CodecNone)
			b.Append(time.Now().UnixMilli(), nil, []byte("value"), nil)
			return b.Build(nil)
		}
		var acknowledged successCounter
		for name, beginSync := range map[string]func(){
			"an append": func() { r.Append(newBatch(), -1, time.Time{}, 0, &acknowledged) },
			"Hurry":     r.Hurry,
			"the timer": func() { time.Sleep(lazySyncDelay) },
		} {
			before := acknowledged
			r.AppendLazily(newBatch(), &acknowledged)
			if len(syncs) > 0 {
				t.Fatal("the lazy append has requested a sync")
			}
			beginSync()
			synctest.Wait()
			if len(syncs) != 1 || acknowledged != before {
				t.Fatalf("after %s, there are %d syncs and %d acknowledgements, want 1 and 0", name, len(syncs), acknowledged-before)
			}
			(<-syncs)()
			if end := r.Log().EndOffset(); int64(acknowledged) != end {
				t.Fatalf("after %s and a sync, %d of %d appends are acknowledged", name, acknowledged, end)
			}
		}
	})
}
