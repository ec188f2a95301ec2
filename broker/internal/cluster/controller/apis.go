package controller

import (
	"iter"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// apis maps each controller API to the function that proposes its changes and fills in its response. If the function
// returns an error, the whole request is rejected.
//
// Requests are always interpreted as the API's highest version, regardless of their Version field.
var apis = map[kmsg.Key]decideFunc{
	kmsg.CreateTopics:              row((*Controller).createTopics),
	kmsg.DeleteTopics:              row((*Controller).deleteTopics),
	kmsg.CreatePartitions:          row((*Controller).createPartitions),
	kmsg.AlterConfigs:              row((*Controller).alterConfigs),
	kmsg.IncrementalAlterConfigs:   row((*Controller).incrementalAlterConfigs),
	kmsg.CreateACLs:                row((*Controller).createACLs),
	kmsg.DeleteACLs:                row((*Controller).deleteACLs),
	kmsg.AlterClientQuotas:         row((*Controller).alterQuotas),
	kmsg.ElectLeaders:              row((*Controller).electLeaders),
	kmsg.AlterPartitionAssignments: row((*Controller).alterReassignments),
	kmsg.UpdateFeatures:            row((*Controller).updateFeatures),
	kmsg.AlterUserSCRAMCredentials: row((*Controller).alterCredentials),
	kmsg.AlterPartition:            row((*Controller).alterPartition),
	kmsg.BrokerRegistration:        row((*Controller).registerBroker),
	kmsg.BrokerHeartbeat:           row((*Controller).heartbeat),
	kmsg.UnregisterBroker:          row((*Controller).unregisterBroker),
	kmsg.AllocateProducerIDs:       row((*Controller).allocateProducerIDs),
}

type decideFunc func(*Controller, kmsg.Request, kmsg.Response) *kerr.Error

func row[Q kmsg.Request, R kmsg.Response](decide func(*Controller, Q, R) *kerr.Error) decideFunc {
	return func(c *Controller, request kmsg.Request, response kmsg.Response) *kerr.Error {
		return decide(c, request.(Q), response.(R))
	}
}

// request handles r, and answers it once all proposals so far are committed. Even a request that is rejected or
// changes nothing has to wait, because its answer may be based on uncommitted changes.
func (c *Controller) request(r Request) {
	decide, known := apis[kmsg.Key(r.Body.Key())]
	switch {
	case !c.active:
		c.refuse(r, kerr.NotController)
		return
	case !known:
		c.refuse(r, kerr.UnsupportedVersion)
		return
	}
	response := r.Body.ResponseKind()
	if err := decide(c, r.Body, response); err != nil {
		response = wire.Refuse(r.Body, err)
	}
	// If the request proposed nothing, there is no commit to prove that this node is still the leader, so the quorum must
	// confirm it. This includes heartbeats: a broker takes the answer as proof that it hasn't been replaced.
	answer := Answer{ID: r.ID, Response: response, Confirm: len(c.out.Proposals) == 0}
	c.whenCommitted(waiting{request: r, commit: func(*metadata.Image) { c.out.Answers = append(c.out.Answers, answer) }})
}

func (c *Controller) refuse(r Request, err *kerr.Error) {
	c.out.Answers = append(c.out.Answers, Answer{ID: r.ID, Response: wire.Refuse(r.Body, err)})
}

// setError copies err, unless it is nil, into a response item's error fields.
func setError(code *int16, message **string, err *kerr.Error) {
	if err != nil {
		*code = err.Code
		*message = &err.Description
	}
}

// distinct yields the first item for each key, along with whether the key occurs more than once.
func distinct[T any, K comparable](items []T, key func(*T) K) iter.Seq2[*T, bool] {
	counts := countBy(items, key)
	return func(yield func(*T, bool) bool) {
		for i := range items {
			k := key(&items[i])
			count := counts[k]
			delete(counts, k)
			if count > 0 && !yield(&items[i], count > 1) {
				return
			}
		}
	}
}

func countBy[T any, K comparable](items []T, key func(*T) K) map[K]int {
	counts := make(map[K]int, len(items))
	for i := range items {
		counts[key(&items[i])]++
	}
	return counts
}
