package node

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
)

// suspended is a network in which node 2 does not answer.
type suspended struct{ Network }

func (suspended) Ask(node int32, request kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	if node == 2 {
		time.Sleep(timeout)
		return nil, errors.New("no response")
	}
	return request.ResponseKind(), nil
}

// A broker waited 10 s for the suspended controller. Meanwhile the next one fenced it.
func TestHeartbeatsLeaveASuspendedController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		session := 9 * time.Second
		n := &Node{ID: 1, Log: newTestLog(t, ignore), cfg: Config{Runtime: real, Network: suspended{}, Logger: zerolog.Nop(),
			Controller: controller.Config{Session: session}}}
		n.Log.LeaderChanged(2, 1)
		time.AfterFunc(time.Second, func() { n.Log.LeaderChanged(3, 2) })
		begun := time.Now()
		if _, err := n.ask(kmsg.NewPtrBrokerHeartbeatRequest()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begun); took > session/2 {
			t.Errorf("the heartbeat took %v of the session of %v", took, session)
		}
	})
}
