package wire

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Screening is a request on the way to its handler. ACLs and quotas use it to refuse some items of the request, such
// as topics, while the handler serves the others.
type Screening struct {
	Request kmsg.Request
	// Respond is the responder for the handler. It applies the changes of [Amend] and [Sift].
	Respond Responder
	// NothingLeft is set if every item was refused. The handler is then skipped, and the errors are added to an empty
	// response.
	NothingLeft bool
}

// Pass calls the handler, or responds itself if nothing is left of the request.
func (s *Screening) Pass(handle func(Responder)) {
	if s.NothingLeft {
		s.Respond(Response{Body: s.Request.ResponseKind()})
		return
	}
	handle(s.Respond)
}

// Amend registers a function that modifies the response before it is sent. The functions run in reverse order of
// registration.
func Amend[R kmsg.Response](s *Screening, change func(R)) {
	respond := s.Respond
	s.Respond = func(r Response) {
		if r.Body != nil {
			change(r.Body.(R))
		}
		respond(r)
	}
}

// Sift removes the items that fail check from a list in the request. They are added to the response later, with their
// errors.
func Sift[T any](s *Screening, list *[]T, check func(*T) *kerr.Error) {
	var errs []*kerr.Error
	var refused map[*kerr.Error][]T
	kept := (*list)[:0]
	for i := range *list {
		item := &(*list)[i]
		err := check(item)
		if err == nil {
			kept = append(kept, *item)
			continue
		}
		if refused == nil {
			refused = map[*kerr.Error][]T{}
		}
		if refused[err] == nil {
			errs = append(errs, err)
		}
		refused[err] = append(refused[err], *item)
	}
	for _, err := range errs {
		*list = refused[err]
		part := refusal(s.Request, err)
		Amend(s, func(response kmsg.Response) { appendItems(response, part) })
	}
	*list = kept
	s.NothingLeft = len(kept) == 0 && len(errs) > 0
}

// appendItems appends each list in part to the same list in response.
func appendItems(response, part kmsg.Response) {
	to, from := reflect.ValueOf(response).Elem(), reflect.ValueOf(part).Elem()
	for i := range to.NumField() {
		if list := to.Field(i); list.Kind() == reflect.Slice {
			list.Set(reflect.AppendSlice(list, from.Field(i)))
		}
	}
}

// refusal builds an error response whose items carry the same placeholder values as Kafka's, such as an offset of -1.
func refusal(request kmsg.Request, err *kerr.Error) kmsg.Response {
	response := AnswerAt(request, Refuse(Latest(request), err))
	switch r := response.(type) {
	case *kmsg.DeleteRecordsResponse:
		for _, t := range r.Topics {
			for i := range t.Partitions {
				t.Partitions[i].LowWatermark = -1
			}
		}
	case *kmsg.OffsetFetchResponse:
		for _, t := range r.Topics {
			for i := range t.Partitions {
				t.Partitions[i].Offset = -1
				t.Partitions[i].Metadata = new("")
			}
		}
		for i := range r.Groups {
			r.Groups[i].Topics = nil
		}
	case *kmsg.FindCoordinatorResponse:
		r.NodeID = -1
		r.Port = -1
		for _, key := range request.(*kmsg.FindCoordinatorRequest).CoordinatorKeys {
			r.Coordinators = append(r.Coordinators, kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1, ErrorCode: err.Code})
		}
	case *kmsg.DescribeTransactionsResponse:
		for _, id := range request.(*kmsg.DescribeTransactionsRequest).TransactionalIDs {
			r.TransactionStates = append(r.TransactionStates, kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: err.Code})
		}
	}
	return response
}

// Denial returns the response that Kafka sends when it denies an entire request. For some APIs, that response lists
// no items.
func Denial(request kmsg.Request, err *kerr.Error) kmsg.Response {
	response := refusal(request, err)
	switch r := response.(type) {
	case *kmsg.OffsetFetchResponse:
		if r.Version >= 2 {
			r.Topics = nil
		}
	case *kmsg.OffsetDeleteResponse:
		r.Topics = nil
	case *kmsg.LeaveGroupResponse:
		r.Members = nil
	case *kmsg.AddPartitionsToTxnResponse:
		r.Transactions = nil
	case *kmsg.DescribeQuorumResponse:
		r.Topics = nil
	case *kmsg.DescribeUserSCRAMCredentialsResponse:
		r.Results = slices.Repeat([]kmsg.DescribeUserSCRAMCredentialsResponseResult{{ErrorCode: err.Code}}, len(request.(*kmsg.DescribeUserSCRAMCredentialsRequest).Users))
	case *kmsg.ListPartitionReassignmentsResponse:
		for _, t := range request.(*kmsg.ListPartitionReassignmentsRequest).Topics {
			partitions := make([]kmsg.ListPartitionReassignmentsResponseTopicPartition, len(t.Partitions))
			for i, p := range t.Partitions {
				partitions[i].Partition = p
			}
			r.Topics = append(r.Topics, kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Topic, Partitions: partitions})
		}
	case *kmsg.InitProducerIDResponse:
		r.ProducerEpoch = -1
	case *kmsg.WriteTxnMarkersResponse:
		for i, m := range request.(*kmsg.WriteTxnMarkersRequest).Markers {
			r.Markers[i].ProducerID = m.ProducerID
		}
	}
	return response
}
