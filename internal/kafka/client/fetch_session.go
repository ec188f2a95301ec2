package client

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Epochs of a fetch with a meaning of their own. Both close the session that the request names.
const (
	openEpoch int32 = 0  // lists all partitions, and asks for a new session
	noEpoch   int32 = -1 // lists all partitions, and wants no session
)

// fetchPosition is what a fetch asks of one partition.
type fetchPosition struct {
	topic       [16]byte
	offset      int64
	leaderEpoch int32
	maxBytes    int32
}

// fetchSession is the client's copy of a fetch session (KIP-227). It is not safe for concurrent use.
//
// Without a session, each request and each response lists all partitions, so one record costs 20 kB if 255 other partitions
// are quiet. In a session the broker remembers the partitions. A request then lists only what has changed, and a response only the
// partitions with records, an error, or another start or high watermark.
//
// The broker can refuse a session or evict it, and a lost response leaves both sides with different copies. The cure is always the
// same: the next request lists all partitions, and asks for a new session.
type fetchSession struct {
	id, epoch int32
	wanted    map[Partition]fetchPosition
	known     map[Partition]*sessionPartition // what the broker has
	changed   map[Partition]struct{}          // wanted and known can differ only in these
	rotation  int                             // see order
}

// sessionPartition is a partition of which the broker knows.
type sessionPartition struct {
	fetchPosition
	// The broker's last answer, and when its request was sent. The time is zero without an answer, or if that was an error.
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
	// Requests name a topic by its id or by its name, depending on their version. Only a new session is right for both.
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

// request returns the next request, without its limits. Call received or restart before the next one. A request that lists all
// partitions begins with one that is urgent, if there is any.
func (s *fetchSession) request(urgent func(Partition) bool) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.SessionID = s.id
	req.SessionEpoch = s.epoch
	var names []Partition
	if s.epoch == openEpoch {
		names = s.order(urgent)
		s.known = make(map[Partition]*sessionPartition, len(s.wanted))
		if len(names) == 1 { // a broker has few sessions, and this one would save nothing
			req.SessionEpoch = noEpoch
		}
	} else {
		names = slices.SortedFunc(maps.Keys(s.changed), Partition.Compare)
	}
	s.changed = make(map[Partition]struct{}) // a map that was cleared would keep its size, and take as long to iterate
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

// order returns all partitions. The broker fills a response in this order, so the first partition rotates. In a session,
// the broker moves those that had records to the end by itself.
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

// received takes the header of a response. It reports whether the broker has rejected the request because of its session. Then
// nothing is wrong with the partitions, and the next request can follow at once.
func (s *fetchSession) received(resp *kmsg.FetchResponse) (rejected bool) {
	incremental := s.epoch != openEpoch
	switch code := resp.ErrorCode; {
	case code == 0 && resp.SessionID != 0:
		// after the greatest epoch comes 1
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

// answered takes a partition of the response to a request that was sent at a time.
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

// lastAnswer returns what a response means by leaving a partition out, and when the broker was asked for it. It returns nil if the
// broker has not answered yet.
func (s *fetchSession) lastAnswer(p Partition) (*kmsg.FetchResponseTopicPartition, time.Time) {
	known := s.known[p]
	if known == nil || known.answered.IsZero() {
		return nil, time.Time{}
	}
	return &kmsg.FetchResponseTopicPartition{HighWatermark: known.highWatermark, LastStableOffset: known.lastStable}, known.answered
}

// closing returns the request that frees the session at the broker, or nil without a session.
func (s *fetchSession) closing() *kmsg.FetchRequest {
	if s.id == 0 {
		return nil
	}
	req := kmsg.NewPtrFetchRequest()
	req.SessionID = s.id
	req.SessionEpoch = noEpoch
	return req
}
