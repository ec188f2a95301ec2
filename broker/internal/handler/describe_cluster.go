package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeCluster (key 60), versions 0 to 2: KIP-700, KIP-919 (endpoint types),
// KIP-1073 (fenced brokers).

const (
	brokerEndpoints     int8 = 1
	controllerEndpoints int8 = 2
)

func describeCluster(h *Handler, request *wire.Request, body *kmsg.DescribeClusterRequest,
	response *kmsg.DescribeClusterResponse) *kerr.Error {
	if body.Version >= 1 {
		switch body.EndpointType {
		case brokerEndpoints:
		case controllerEndpoints:
			return wire.Errorf(kerr.MismatchedEndpointType, "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER")
		default:
			return wire.Errorf(kerr.UnsupportedEndpointType, "Unsupported endpoint type %d", body.EndpointType)
		}
	}
	image := h.Image()
	response.ClusterID = image.ClusterID()
	response.ControllerID = controllerFor(image)
	if body.IncludeClusterAuthorizedOperations {
		response.ClusterAuthorizedOperations = h.authorizer.Caller(request).Operations(authorize.OnCluster, authorize.TheCluster)
	}
	brokers := image.Brokers()
	for i := range brokers {
		if e, ok := endpointOf(&brokers[i], request.Conn.Listener); ok && (!brokers[i].Fenced || body.IncludeFencedBrokers) {
			response.Brokers = append(response.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: e.NodeID, Host: e.Host, Port: e.Port, Rack: e.Rack, IsFenced: brokers[i].Fenced})
		}
	}
	return nil
}
