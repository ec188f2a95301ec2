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

// Types of resources besides topics and brokers.
const (
	brokerLoggerResource  int8 = 8
	clientMetricsResource int8 = 16
	groupResource         int8 = 32
)

func listConfigResources(h *Handler, _ *wire.Request, body *kmsg.ListConfigResourcesRequest,
	response *kmsg.ListConfigResourcesResponse) *kerr.Error {
	topics, brokers := int8(kmsg.ConfigResourceTypeTopic), int8(kmsg.ConfigResourceTypeBroker)
	supported := []int8{topics, brokers, brokerLoggerResource, clientMetricsResource, groupResource}
	wanted := body.ResourceTypes
	switch {
	case body.Version == 0:
		wanted = []int8{clientMetricsResource}
	case len(wanted) == 0:
		wanted = supported
	}
	for _, kind := range wanted {
		if !slices.Contains(supported, kind) {
			return kerr.UnsupportedVersion
		}
	}
	add := func(kind int8, name string) {
		response.ConfigResources = append(response.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: kind})
	}
	image := h.Image()
	if slices.Contains(wanted, topics) {
		for _, t := range image.Topics() {
			add(topics, t.Name)
		}
	}
	for _, kind := range []int8{brokers, brokerLoggerResource} {
		for _, b := range image.Brokers() {
			if !b.Fenced && slices.Contains(wanted, kind) {
				add(kind, strconv.Itoa(int(b.ID)))
			}
		}
	}
	if slices.Contains(wanted, groupResource) {
		for _, id := range image.ConfiguredGroups() {
			add(groupResource, id)
		}
	}
	return nil
}
