package storage

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Producers 4, 3, 2 and 1 write old records, an hour apart. Nothing that rebuilds their state may change which expire first.
func TestProducersExpireByTheirLastWrite(t *testing.T) {
	for _, event := range []string{"nothing", "restart", "truncation", "crash"} {
		t.Run(event, func(t *testing.T) {
			now := epochStart
			disk := vfs.NewMem()
			open := func() *Log {
				env := testEnv(disk)
				env.Now = func() time.Time { return now }
				l, err := Open(env, testDir, DefaultConfig())
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = l.Close() })
				return l
			}
			l := open()
			for _, id := range []int64{4, 3, 2, 1, -1} {
				b := record.NewBuilder(record.CodecNone)
				if id >= 0 {
					b.SetProducer(id, 0, 0)
				}
				b.Append(1, nil, nil, nil)
				mustAppend(t, l, b.Build(nil))
				now = now.Add(time.Hour)
			}
			var err error
			want := "[1 2]"
			switch event {
			case "restart":
				err = l.Close()
				l = open()
			case "truncation":
				err = l.TruncateTo(4)
			case "crash": // the times are lost, but not the order
				l = open()
				want = "[1 2 3]"
			}
			if err != nil {
				t.Fatal(err)
			}
			l.ForgetProducers(1)
			l.ExpireProducers(now, 4*time.Hour)
			if got := fmt.Sprint(slices.Sorted(maps.Keys(l.producers.byID))); got != want {
				t.Errorf("the log has the producers %s, want %s", got, want)
			}
		})
	}
}
