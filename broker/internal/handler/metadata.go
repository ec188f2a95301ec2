package handler

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Metadata (key 3), versions 0 to 13: KIP-4 (all or no topics, automatic creation), KIP-430
// (authorized operations), KIP-516 (topic ids), KIP-1102 (an error for the whole response, which
// this broker never returns).
//
// Missing topics are created if auto.create.topics.enable and the request allow it. The response
// does not wait for that. It contains UNKNOWN_TOPIC_OR_PARTITION, and clients ask again. The
// encoded response for all topics is cached until the image changes, unless ACLs apply.

func topicMetadata(h *Handler, request *wire.Request, body *kmsg.MetadataRequest, respond wire.Responder) {
	image := h.Image()
	who := h.authorizer.Caller(request)
	if body.Topics == nil || (body.Version == 0 && len(body.Topics) == 0) {
		respond(wire.Response{Chunks: []wire.Chunk{{Bytes: h.allTopics(image, who, body)}}})
		return
	}
	byID := slices.ContainsFunc(body.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.TopicID != [16]byte{} })
	lacksName := slices.ContainsFunc(body.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.Topic == nil })
	// Topic IDs appear in responses since version 10, but requests may only use them since version 12.
	if body.Version < 12 && (byID || lacksName) {
		respond(wire.Response{Body: wire.Refuse(body, kerr.InvalidRequest)})
		return
	}
	response := newMetadataResponse(image, who, body)
	if byID {
		response.Topics = metadataByID(image, who, body)
	} else {
		response.Topics = h.metadataByName(image, who, body)
	}
	respond(wire.Response{Body: response})
}

func newMetadataResponse(image *metadata.Image, who authorize.Caller, body *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	response := body.ResponseKind().(*kmsg.MetadataResponse)
	response.ThrottleMillis = who.Request().ThrottleMillis
	brokers := image.Brokers()
	for i := range brokers {
		if e, ok := endpointOf(&brokers[i], who.Request().Conn.Listener); ok && !brokers[i].Fenced {
			response.Brokers = append(response.Brokers, e)
		}
	}
	response.ControllerID = controllerFor(image)
	if id := image.ClusterID(); id != "" {
		response.ClusterID = &id
	}
	if body.IncludeClusterAuthorizedOperations {
		response.AuthorizedOperations = who.Operations(authorize.OnCluster, authorize.TheCluster)
	}
	return response
}

// controllerFor returns the broker to which clients send changes: the active controller if it is a
// broker, else any broker that is not fenced, or -1.
func controllerFor(image *metadata.Image) int32 {
	id, _ := image.Controller()
	if image.Alive(id) {
		return id
	}
	brokers := image.Brokers()
	for i := range brokers {
		if !brokers[i].Fenced {
			return brokers[i].ID
		}
	}
	return -1
}

func metadataByID(image *metadata.Image, who authorize.Caller, body *kmsg.MetadataRequest) []kmsg.MetadataResponseTopic {
	var topics []kmsg.MetadataResponseTopic
	asked := make(seen[metadata.UUID], len(body.Topics))
	for i := range body.Topics {
		id := metadata.UUID(body.Topics[i].TopicID)
		if asked.again(id) || id.IsZero() {
			continue
		}
		if _, _, err := resolveTopicFor(who, authorize.Describe, image, true, "", id); err != nil {
			refused := kmsg.NewMetadataResponseTopic()
			refused.TopicID = id
			refused.ErrorCode = err.Code
			topics = append(topics, refused)
		} else if t, ok := image.TopicByID(id); ok {
			topics = append(topics, describeTopic(image, who, t, body))
		} else {
			topics = append(topics, describeTopic(image, who, clusterTopic(image), body))
		}
	}
	return topics
}

func (h *Handler) metadataByName(image *metadata.Image, who authorize.Caller, body *kmsg.MetadataRequest) []kmsg.MetadataResponseTopic {
	create := h.Config.AutoCreateTopics && (body.Version < 4 || body.AllowAutoTopicCreation)
	topics := make([]kmsg.MetadataResponseTopic, 0, len(body.Topics))
	var missing []string
	asked := make(seen[string], len(body.Topics))
	for i := range body.Topics {
		if body.Topics[i].Topic == nil {
			continue // null with a zero id does not name a topic
		}
		name := *body.Topics[i].Topic
		if asked.again(name) {
			continue
		}
		_, _, err := resolveTopicFor(who, authorize.Describe, image, false, name, [16]byte{})
		if create && err == kerr.UnknownTopicOrPartition {
			err = who.NeedsToCreate(name)
		}
		if err == kerr.TopicAuthorizationFailed {
			denied := kmsg.NewMetadataResponseTopic()
			denied.Topic = &name
			denied.ErrorCode = err.Code
			topics = append(topics, denied)
			continue
		}
		if name == metadata.ClusterTopic {
			topics = append(topics, describeTopic(image, who, clusterTopic(image), body))
			continue
		}
		if t, ok := image.Topic(name); ok {
			topics = append(topics, describeTopic(image, who, t, body))
			continue
		}
		t := kmsg.NewMetadataResponseTopic()
		t.Topic = &name
		t.IsInternal = metadata.IsInternal(name)
		if body.IncludeTopicAuthorizedOperations {
			t.AuthorizedOperations = who.Operations(authorize.OnTopic, name)
		}
		t.ErrorCode = missingTopicCode(name)
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			missing = append(missing, name)
		}
		topics = append(topics, t)
	}
	if create && len(missing) > 0 {
		h.createMissing(who.Request(), missing)
	}
	return topics
}

// missingTopicCode returns the error for a topic that does not exist.
func missingTopicCode(name string) int16 {
	if metadata.ValidateTopicName(name) != nil {
		return kerr.InvalidTopicException.Code
	}
	return kerr.UnknownTopicOrPartition.Code
}

func describeTopic(image *metadata.Image, who authorize.Caller, topic *metadata.Topic, body *kmsg.MetadataRequest) kmsg.MetadataResponseTopic {
	listener := who.Request().Conn.Listener
	t := kmsg.NewMetadataResponseTopic()
	t.Topic = &topic.Name
	t.TopicID = topic.ID
	t.IsInternal = metadata.IsInternal(topic.Name)
	if body.IncludeTopicAuthorizedOperations {
		t.AuthorizedOperations = who.Operations(authorize.OnTopic, topic.Name)
	}
	t.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(topic.Partitions))
	for i := range topic.Partitions {
		from := &topic.Partitions[i]
		p := &t.Partitions[i]
		p.Default()
		p.Partition = from.ID
		p.Leader = from.Leader
		p.LeaderEpoch = from.LeaderEpoch
		p.Replicas = from.Replicas
		p.ISR = from.ISR
		p.OfflineReplicas = offlineReplicas(image, listener, from)
		if code := leaderCode(image, listener, from.Leader, body.Version >= 6); code != 0 {
			p.ErrorCode = code
			p.Leader = -1
		}
	}
	return t
}

// leaderCode returns the error for a partition if clients cannot reach its leader through the
// listener.
func leaderCode(image *metadata.Image, listener string, leader int32, listenerErrors bool) int16 {
	b, ok := image.Broker(leader)
	if !ok || b.Fenced {
		return kerr.LeaderNotAvailable.Code
	}
	if _, ok := b.Listener(listener); ok {
		return 0
	}
	if listenerErrors {
		return kerr.ListenerNotFound.Code
	}
	return kerr.LeaderNotAvailable.Code
}

// offlineReplicas returns the replicas that clients cannot reach through the listener.
func offlineReplicas(image *metadata.Image, listener string, p *metadata.Partition) []int32 {
	var offline []int32
	for _, id := range p.Replicas {
		if leaderCode(image, listener, id, false) != 0 {
			offline = append(offline, id)
		}
	}
	return offline
}

// cachedMetadata caches the encoded all-topics Metadata responses for one image.
type cachedMetadata struct {
	image *metadata.Image
	mu    sync.Mutex
	bytes map[metadataKey][]byte
}

// metadataKey holds the request properties that a cached response depends on.
type metadataKey struct {
	version        int16
	listener       string
	topic, cluster bool // include the authorized operations
}

// allTopics returns the encoded response for all topics.
func (h *Handler) allTopics(image *metadata.Image, who authorize.Caller, body *kmsg.MetadataRequest) []byte {
	if !who.Unrestricted() || who.Request().ThrottleMillis > 0 {
		return encodeAllTopics(image, who, body)
	}
	c := h.cached.Load()
	if c == nil || c.image != image {
		c = &cachedMetadata{image: image, bytes: map[metadataKey][]byte{}}
		h.cached.Store(c)
	}
	key := metadataKey{body.Version, who.Request().Conn.Listener, body.IncludeTopicAuthorizedOperations, body.IncludeClusterAuthorizedOperations}
	c.mu.Lock()
	defer c.mu.Unlock()
	encoded, ok := c.bytes[key]
	if !ok {
		encoded = encodeAllTopics(image, who, body)
		c.bytes[key] = encoded
	}
	return encoded
}

func encodeAllTopics(image *metadata.Image, who authorize.Caller, body *kmsg.MetadataRequest) []byte {
	response := newMetadataResponse(image, who, body)
	for _, t := range image.Topics() {
		if who.May(authorize.Describe, authorize.OnTopic, t.Name) {
			response.Topics = append(response.Topics, describeTopic(image, who, t, body))
		}
	}
	return response.AppendTo(nil)
}
