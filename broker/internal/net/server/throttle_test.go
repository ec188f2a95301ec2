package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

func TestThrottledProducersHoldNoMemory(t *testing.T) {
	var until time.Time
	quotas := Quotas{Admit: func(r *wire.Request) time.Duration {
		if r.ClientID != "greedy" {
			return 0
		}
		return max(time.Until(until), 0)
	}}
	limited(t, Config{Handle: answerAll, Quotas: quotas, Limits: Limits{Memory: 1 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		until = time.Now().Add(30 * time.Second)
		records := make([]byte, 100<<10)
		frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("greedy")).AppendRequest(nil, &kmsg.ProduceRequest{Version: 7, Acks: 1,
			Topics: []kmsg.ProduceRequestTopic{{Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}}, 1)
		throttled := []*client{dial(1, anonymous), dial(2, anonymous), dial(3, anonymous)}
		for _, c := range throttled {
			go c.Write(frame)
		}
		synctest.Wait()
		if took := dial(9, anonymous).exchange(produceFrame(1, 1, records)); took > 0 {
			t.Errorf("a client without a quota waited for %v", took)
		}
		for _, c := range throttled {
			c.expect(1)
			if !time.Now().Equal(until) {
				t.Errorf("the response came %v after the end of the delay", time.Since(until))
			}
		}
	})
}
