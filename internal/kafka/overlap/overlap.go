// Package overlap finds out whether it pays to send a transaction's records and offsets at the same time.
//
// Every cluster allows that. But both requests add partitions to the transaction, and Kafka's coordinator makes the second
// one back off, which costs more than the overlap saves. Leat's coordinator serves both with one write, and says so by
// repeating a tagged field in ApiVersions. Other brokers ignore the field.
package overlap

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/tagged"
)

const tag = 10_070

// Pays reports whether the cluster benefits from receiving a transaction's records and offsets concurrently.
func Pays(ctx context.Context, cluster kmsg.Requestor) (bool, error) {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName = "leat"
	request.ClientSoftwareVersion = "1"
	request.UnknownTags.Set(tag, []byte{1})
	response, err := request.RequestWith(ctx, cluster)
	if err != nil {
		return false, err
	}
	return tagged.Has(&response.UnknownTags, tag), nil
}

// Confirm advertises the broker's support in the response, if the request asked about it.
func Confirm(request *kmsg.ApiVersionsRequest, response *kmsg.ApiVersionsResponse) {
	if tagged.Has(&request.UnknownTags, tag) {
		response.UnknownTags.Set(tag, []byte{1})
	}
}
