package wire

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Latest returns an equivalent copy of a request at its API's highest version. This keeps the controller independent
// of client versions, and lets a node forward the request at a different version.
func Latest(request kmsg.Request) kmsg.Request {
	value := reflect.New(reflect.TypeOf(request).Elem())
	value.Elem().Set(reflect.ValueOf(request).Elem())
	copied := value.Interface().(kmsg.Request)
	copied.SetVersion(copied.MaxVersion())
	switch r := copied.(type) {
	case *kmsg.DeleteTopicsRequest:
		if request.GetVersion() < 6 {
			r.Topics = make([]kmsg.DeleteTopicsRequestTopic, len(r.TopicNames))
			for i := range r.Topics {
				r.Topics[i].Topic = &r.TopicNames[i]
			}
		}
	case *kmsg.UpdateFeaturesRequest:
		if request.GetVersion() == 0 {
			r.FeatureUpdates = slices.Clone(r.FeatureUpdates)
			for i := range r.FeatureUpdates {
				u := &r.FeatureUpdates[i]
				u.UpgradeType = 1
				if u.AllowDowngrade {
					u.UpgradeType = 2 // Kafka's code for a safe (lossless) downgrade
				}
			}
		}
	}
	return copied
}

// AnswerAt converts a response of any version to the version of the request.
func AnswerAt(request kmsg.Request, response kmsg.Response) kmsg.Response {
	response.SetVersion(request.GetVersion())
	if r, ok := response.(*kmsg.UpdateFeaturesResponse); ok && r.ErrorCode == 0 && r.Version < 2 {
		for _, u := range request.(*kmsg.UpdateFeaturesRequest).FeatureUpdates {
			r.Results = append(r.Results, kmsg.UpdateFeaturesResponseResult{Feature: u.Feature})
		}
	}
	return response
}
