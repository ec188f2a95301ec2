package handler

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// ListConfigResources (key 74), versions 0 and 1: KIP-1000, KIP-1142. This broker has no
// configurations of client metrics.

func listConfigResources(h *Handler, _ *wire.Request, body *kmsg.ListConfigResourcesRequest,
	response *kmsg.ListConfigResourcesResponse) *kerr.Error {
	supported := []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker,
		kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig}
	wanted := slices.DeleteFunc(body.ResourceTypes, seen[int8]{}.again) // empty for all
	for _, kind := range wanted {
		if !slices.Contains(supported, kmsg.ConfigResourceType(kind)) {
			return kerr.UnsupportedVersion
		}
	}
	if body.Version == 0 { // this version lists only client metrics
		return nil
	}
	addIfWanted := func(kind kmsg.ConfigResourceType, name string) {
		if len(wanted) == 0 || slices.Contains(wanted, int8(kind)) {
			response.ConfigResources = append(response.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
		}
	}
	image := h.Image()
	for _, t := range image.Topics() {
		addIfWanted(kmsg.ConfigResourceTypeTopic, t.Name)
	}
	for _, kind := range []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger} {
		for _, b := range image.Brokers() {
			if !b.Fenced {
				addIfWanted(kind, strconv.Itoa(int(b.ID)))
			}
		}
	}
	for _, id := range image.ConfiguredGroups() {
		addIfWanted(kmsg.ConfigResourceTypeGroupConfig, id)
	}
	return nil
}
