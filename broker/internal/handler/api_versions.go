package handler

import (
	"regexp"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/overlap"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// ApiVersions (key 18), versions 0 to 5: KIP-35, KIP-511 (software of the client; unknown versions
// are answered in version 0), KIP-584 (features), KIP-1242 (the node that the client expects).

func apiVersions(h *Handler, request *wire.Request, body *kmsg.ApiVersionsRequest, response *kmsg.ApiVersionsResponse) *kerr.Error {
	namesNode := body.Version >= 5 && body.ClusterID != nil
	switch {
	case request.Unsupported:
		// Tell the client which versions of ApiVersions it can retry with.
		response.ErrorCode = kerr.UnsupportedVersion.Code
		if row, ok := h.table.Lookup(wire.APIVersionsKey); ok {
			response.ApiKeys = append(response.ApiKeys, versionRange(row))
		}
	case body.Version >= 3 && (!softwareText(body.ClientSoftwareName) || !softwareText(body.ClientSoftwareVersion)):
		response.ErrorCode = kerr.InvalidRequest.Code
	case body.Version >= 5 && (body.ClusterID == nil) != (body.NodeID == -1):
		response.ErrorCode = kerr.InvalidRequest.Code
	case namesNode && (*body.ClusterID != h.Image().ClusterID() || body.NodeID != h.NodeID):
		// The client expected a different node at this address. This can happen when pods swap addresses.
		response.ErrorCode = kerr.RebootstrapRequired.Code
	default:
		rows := h.table.Rows()
		for i := range rows {
			response.ApiKeys = append(response.ApiKeys, versionRange(&rows[i]))
		}
		h.addFeatures(response)
		overlap.Confirm(body, response)
	}
	return nil
}

func versionRange(row *wire.API) kmsg.ApiVersionsResponseApiKey {
	versions := kmsg.ApiVersionsResponseApiKey{ApiKey: row.Key, MinVersion: row.Min, MaxVersion: row.Max}
	if row.Key == wire.ProduceKey {
		versions.MinVersion = 0 // advertised, but not served (KIP-896); see apis for why
	}
	return versions
}

// addFeatures adds the features that this program supports, and the finalized levels of the
// cluster.
func (h *Handler) addFeatures(response *kmsg.ApiVersionsResponse) {
	image := h.Image()
	response.FinalizedFeaturesEpoch = image.Offset()
	for _, f := range metadata.SupportedFeatures() {
		supported := kmsg.ApiVersionsResponseSupportedFeature{Name: f.Name, MinVersion: f.Min, MaxVersion: f.Max}
		if response.Version < 4 && f.Min == 0 {
			// Older clients cannot read a minimum level of 0 (KIP-1022).
			supported.MinVersion = 1
		}
		response.SupportedFeatures = append(response.SupportedFeatures, supported)
	}
	for _, name := range image.FeatureNames() {
		level := image.Features()[name]
		finalized := kmsg.ApiVersionsResponseFinalizedFeature{Name: name, MinVersionLevel: level, MaxVersionLevel: level}
		response.FinalizedFeatures = append(response.FinalizedFeatures, finalized)
	}
}

// softwareText reports whether s is a valid client software name or version. It may contain letters, digits, '.' and
// '-', and must start and end with a letter or digit.
var softwareText = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?$`).MatchString
