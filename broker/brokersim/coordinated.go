package brokersim

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Types of coordinators in FindCoordinator.
const (
	groupKey       int8 = 0
	transactionKey int8 = 1
)

// coordinated names a group or a transactional id.
type coordinated struct {
	kind int8
	key  string
}

// askCoordinator sends a request to the last known coordinator and waits for the response. If the response shows that
// the coordinator has moved, the caller must call forget.
func (x *Client) askCoordinator(of coordinated, request kmsg.Request) (kmsg.Response, error) {
	node, err := x.findCoordinator(of)
	if err != nil {
		return nil, err
	}
	response, err := x.ask(node, request)
	if err != nil {
		x.forget(of)
	}
	return response, err
}

// findCoordinator returns the coordinator that the client knows, or asks for it.
func (x *Client) findCoordinator(of coordinated) (int32, error) {
	if node, known := x.coordinators[of]; known {
		return node, nil
	}
	r := kmsg.NewPtrFindCoordinatorRequest()
	r.SetVersion(4)
	r.CoordinatorType = of.kind
	r.CoordinatorKeys = []string{of.key}
	response, err := x.ask(x.anyNode(), r)
	if err != nil {
		return 0, err
	}
	found := response.(*kmsg.FindCoordinatorResponse).Coordinators
	if len(found) != 1 || found[0].ErrorCode != 0 {
		return 0, ErrUnreachable
	}
	x.coordinators[of] = found[0].NodeID
	return found[0].NodeID, nil
}

// forget makes the client look for the coordinator again.
func (x *Client) forget(of coordinated) { delete(x.coordinators, of) }

// moved reports whether a request failed only because the coordinator has moved or is not ready.
func moved(err error) bool {
	switch err {
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress:
		return true
	}
	return false
}
