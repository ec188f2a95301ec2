package client

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Special session epochs. Both close the existing session, if the request names one.
const (
	openEpoch int32 = 0  // lists all partitions, and asks for a new session
	noEpoch   int32 = -1 // lists all partitions, and wants no session
)

// fetchPosition holds the parameters for one partition in a fetch request.
type fetchPosition struct {
	topic       [16]byte
	offset      int64
	leaderEpoch int32
	maxBytes    int32
}

// fetchSession is the client's copy of a fetch session (KIP-227). It is not safe for concurrent use.
//
// Without a session, every request and response lists all partitions, so fetching one record costs 20 kB if 255 other
// partitions are idle. With a session, the broker remembers the partitions. Requests then list only what has changed.
// Responses list only partitions with records, an error, or a new start offset or high watermark.
//
// The broker may refuse or evict a session, and a lost response leaves the two sides out of sync. The remedy is
// always the same: the next request lists all partitions and asks for a new session.
type fetchSession struct {
	id, epoch int32
	wanted    map[Partition]fetchPosition
	known     map[Partition]*sessionPartition // the broker's view of the session
	changed   map[Partition]struct{}          // the partitions for which wanted and known may differ
	rotation  int                             // varies which partition is listed first in a full request
}

// sessionPartition is a partition that has been added to the broker's session.
type sessionPartition struct {
	fetchPosition
	// The offsets from the last response, and when its request was sent. answered is zero before the first response and
	// after an error.
	highWatermark, lastStable int64
	answered                  time.Time
}

func newFetchSession() *fetchSession {
	return &fetchSession{wanted: make(map[Partition]fetchPosition), changed: make(map[Partition]struct{})}
}

// want makes the next requests fetch a partition.
func (s *fetchSession) want(p Partition, at fetchPosition) {
	s.wanted[p] = at
	s.changed[p] = struct{}{}
	// If the topic was re-created, start a new session. Updating the existing one would depend on the request version,
	// because some versions identify topics by ID and others by name.
	if known := s.known[p]; known != nil && known.topic != at.topic {
		s.restart()
	}
}

// forget leaves a partition out of the next requests.
func (s *fetchSession) forget(p Partition) {
	if _, ok := s.wanted[p]; ok {
		delete(s.wanted, p)
		s.changed[p] = struct{}{}
	}
}

// restart makes the next request list all partitions.
func (s *fetchSession) restart() { s.epoch = openEpoch }

// request builds the next request, leaving the size and wait limits to the caller. Call received or restart before
// calling it again. A full request puts an urgent partition first, if there is one.
func (s *fetchSession) request(urgent func(Partition) bool) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.SessionID = s.id
	req.SessionEpoch = s.epoch
	var names []Partition
	if s.epoch == openEpoch {
		names = s.order(urgent)
		s.known = make(map[Partition]*sessionPartition, len(s.wanted))
		if len(names) == 1 { // session slots are scarce, and a single partition gains nothing from one
			req.SessionEpoch = noEpoch
		}
	} else {
		names = slices.SortedFunc(maps.Keys(s.changed), Partition.Compare)
	}
	s.changed = make(map[Partition]struct{}) // a cleared map would keep its capacity and stay slow to iterate
	for _, p := range names {
		at, wanted := s.wanted[p]
		switch known := s.known[p]; {
		case wanted && known == nil:
			s.known[p] = &sessionPartition{fetchPosition: at}
			addToFetch(req, p, at)
		case wanted && known.fetchPosition != at:
			known.fetchPosition = at
			addToFetch(req, p, at)
		case !wanted && known != nil:
			delete(s.known, p)
			forgetInFetch(req, p, known.topic)
		}
	}
	return req
}

// order returns the partitions for a full request. The broker fills its response in this order, so the starting point
// rotates for fairness. Within a session, the broker does its own rotation.
func (s *fetchSession) order(urgent func(Partition) bool) []Partition {
	names := slices.SortedFunc(maps.Keys(s.wanted), Partition.Compare)
	s.rotation++
	k := s.rotation % len(names)
	names = slices.Concat(names[k:], names[:k])
	k = max(0, slices.IndexFunc(names, urgent))
	return slices.Concat(names[k:], names[:k])
}

func addToFetch(req *kmsg.FetchRequest, p Partition, at fetchPosition) {
	i := slices.IndexFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.Topic == p.Topic && t.TopicID == at.topic })
	if i < 0 {
		i = len(req.Topics)
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, TopicID: at.topic})
	}
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition = p.Partition
	rp.FetchOffset = at.offset
	rp.CurrentLeaderEpoch = at.leaderEpoch
	rp.PartitionMaxBytes = at.maxBytes
	req.Topics[i].Partitions = append(req.Topics[i].Partitions, rp)
}

func forgetInFetch(req *kmsg.FetchRequest, p Partition, topic [16]byte) {
	i := len(req.ForgottenTopics) - 1
	if i < 0 || req.ForgottenTopics[i].Topic != p.Topic || req.ForgottenTopics[i].TopicID != topic {
		i++
		req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: p.Topic, TopicID: topic})
	}
	req.ForgottenTopics[i].Partitions = append(req.ForgottenTopics[i].Partitions, p.Partition)
}

// received updates the session from a response's header, and reports whether the broker rejected the session. A
// rejection says nothing about the partitions, so the caller can retry immediately.
func (s *fetchSession) received(resp *kmsg.FetchResponse) (rejected bool) {
	incremental := s.epoch != openEpoch
	switch code := resp.ErrorCode; {
	case code == 0 && resp.SessionID != 0:
		// The epoch wraps around to 1.
		s.id = resp.SessionID
		s.epoch = max(1, s.epoch+1)
		return false
	case code == 0 || code == kerr.FetchSessionIDNotFound.Code:
		s.id = 0
	}
	s.restart()
	return incremental && slices.Contains(sessionErrors, resp.ErrorCode)
}

var sessionErrors = []int16{kerr.FetchSessionIDNotFound.Code, kerr.InvalidFetchSessionEpoch.Code, kerr.FetchSessionTopicIDError.Code}

// answered records one partition's response. sent is when the request was sent.
func (s *fetchSession) answered(p Partition, rp *kmsg.FetchResponseTopicPartition, sent time.Time) {
	if known := s.known[p]; known != nil {
		known.highWatermark = rp.HighWatermark
		known.lastStable = rp.LastStableOffset
		known.answered = sent
		if rp.ErrorCode != 0 {
			known.answered = time.Time{}
		}
	}
}

// lastAnswer returns the last offsets reported for a partition, and when they were requested. They remain valid while
// responses omit the partition. It returns nil if the broker hasn't answered yet.
func (s *fetchSession) lastAnswer(p Partition) (*kmsg.FetchResponseTopicPartition, time.Time) {
	known := s.known[p]
	if known == nil || known.answered.IsZero() {
		return nil, time.Time{}
	}
	return &kmsg.FetchResponseTopicPartition{HighWatermark: known.highWatermark, LastStableOffset: known.lastStable}, known.answered
}
