package console

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

type discardData struct {
	appHead
	Entity string `json:"entity"`
	status.Pending
}

// discardPage shows a parked message or a call, and asks the visitor to confirm discarding it.
func discardPage(ctx context.Context, r *request) (any, error) { return r.toDiscard(ctx) }

func (r *request) toDiscard(ctx context.Context) (d discardData, err error) {
	a, name, err := r.entity(ctx, r.appWithRecords)
	if err != nil {
		return d, err
	}
	if err := r.checkEntities(ctx, a, name); err != nil {
		return d, err
	}
	key, err := r.askEntity(ctx, a, name, url.Values{"key": {r.name("key")}})
	if err != nil {
		return d, err
	}
	for _, p := range slices.Concat(key.Parked.First, key.Calls.First) {
		if p.Key == r.name("key") && p.Message.ID == r.name("id") {
			return discardData{a.appHead, name, p}, nil
		}
	}
	return d, notFound("this message or call is no longer waiting, or is not among the first %d for its key: reload the key's page", status.ListedPending)
}

// discard asks the entity to discard a parked message or a call, and waits for the reply. It acts with the visitor's
// permissions.
func discard(ctx context.Context, r *request) (result any, next string, err error) {
	d, err := r.toDiscard(ctx)
	if err != nil {
		return nil, "", err
	}
	commands, err := r.topic(ctx, entityinfo.Commands.Of(d.Entity))
	if err != nil {
		return nil, "", err
	}
	_, replies, err := r.rangesOf(ctx, entityinfo.Replies.Of(d.Entity))
	if err != nil {
		return nil, "", err
	}
	value, _ := json.Marshal(map[string]string{"kind": "discard", "id": d.Message.ID}) // encoding strings can't fail
	request := record.Record{Key: []byte(d.Key), Value: value, Headers: []record.Header{{Key: plan.HeaderCall, Value: []byte(rand.Text())}}}
	if _, err := r.write(ctx, commands, client.PartitionOf(request.Key, int32(len(commands.Partitions))), request); err != nil {
		return nil, "", err
	}
	switch outcome, err := r.awaitReply(ctx, d.Entity, replies, request.Headers[0]); {
	case err != nil:
		r.console.cfg.Logger.Info().Str("user", r.User).Str("from", r.RemoteAddr).Str("path", r.URL.EscapedPath()).Msg("change requested in the console")
		return nil, "", fmt.Errorf("the entity has not answered, but may still discard the message or call: check the key again later: %w", err)
	case outcome.Result != entityinfo.Accepted:
		return nil, "", invalid("the entity has refused: %s", outcome.Reason)
	}
	return map[string]string{"discarded": d.Message.ID}, keyLink(d.App, d.Entity, d.Key) + "&discarded=1", nil
}

// awaitReply polls for the reply that carries the given call header. before holds the reply topic's offset ranges as
// they were before the request was sent.
func (r *request) awaitReply(ctx context.Context, entity string, before []client.Peek, call record.Header) (reply *status.Outcome, err error) {
	read := map[int32]int64{}
	for _, p := range before {
		read[p.Partition] = p.To
	}
	for reply == nil && pause.For(ctx, 50*time.Millisecond) {
		_, ranges, err := r.rangesOf(ctx, entityinfo.Replies.Of(entity))
		for _, p := range ranges {
			for p.From = max(p.From, read[p.Partition]); p.From < p.To && err == nil && reply == nil; read[p.Partition] = p.From {
				p.From, err = r.peek(ctx, p, func(found *record.Record) bool {
					if slices.ContainsFunc(found.Headers, func(h record.Header) bool { return h.Key == call.Key && string(h.Value) == string(call.Value) }) {
						reply = status.ParseOutcome(found.Value)
					}
					return reply == nil
				})
			}
		}
		if _, damaged := errors.AsType[*client.UnreadableError](err); err != nil && !damaged {
			return nil, err
		}
	}
	if reply == nil {
		return nil, ctx.Err()
	}
	return reply, nil
}
