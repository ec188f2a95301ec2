package console

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/query"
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
	for _, part := range []entityinfo.Part{entityinfo.Commands, entityinfo.Replies} {
		if _, err := r.topic(ctx, part.Of(d.Entity)); err != nil { // it may be excluded from the console
			return nil, "", err
		}
	}
	entity := r.entityClient(d.Entity)
	defer entity.Close()
	switch err := entity.Discard(ctx, d.Key, d.Message.ID); {
	case errors.Is(err, eventsource.ErrInvalid), errors.Is(err, eventsource.ErrExpired), errors.Is(err, eventsource.ErrFailed):
		return nil, "", invalid("the entity has refused: %v", err)
	case errors.Is(err, client.ErrNotAuthorized):
		return nil, "", err
	case err != nil:
		r.console.cfg.Logger.Info().Str("user", r.User).Str("from", r.RemoteAddr).Str("path", r.URL.EscapedPath()).Msg("change requested in the console")
		return nil, "", fmt.Errorf("the entity has not answered, but may still discard the message or call: check the key again later: %w", err)
	}
	return map[string]string{"discarded": d.Message.ID}, keyLink(d.App, d.Entity, d.Key) + "&discarded=1", nil
}

// entityClient returns a client that has the visitor's permissions. It never dials a query port, because any reply could name one.
func (s *session) entityClient(name string) *eventsource.Client[struct{}] {
	to := s.Cluster
	config := stream.Config{Bootstrap: to.Bootstrap, Dialer: to.Dialer, TLS: to.TLS, SASL: to.SASL, Query: stream.QueryPort{Listen: query.Off}}
	return eventsource.New[struct{}](name).Client(config, nil)
}
