package console

import (
	"context"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/tool/inspect"
)

type appTopicsData struct {
	appHead
	// Own lists the app's internal topics, OfEntities lists its entities' topics, and Others lists its remaining inputs and outputs.
	Own        []inspect.TopicRow `json:"own"`
	OfEntities []inspect.TopicRow `json:"of_entities"`
	Others     []inspect.TopicRow `json:"others"`
}

func appTopicsPage(ctx context.Context, r *request, a *app) (any, error) {
	s, err := r.snapshot()
	if err != nil {
		return nil, err
	}
	d := appTopicsData{a.appHead, []inspect.TopicRow{}, []inspect.TopicRow{}, []inspect.TopicRow{}}
	owners := r.declared(s).owners
	for _, name := range slices.Sorted(maps.Keys(s.topics)) {
		switch owner := owners[name]; {
		case owner == inspect.Owner{App: a.App}:
			d.Own = append(d.Own, s.topicRow(s.topics[name]))
		case owner.App == a.App:
			d.OfEntities = append(d.OfEntities, s.topicRow(s.topics[name]))
		case slices.Contains(a.graph.Topics, name):
			d.Others = append(d.Others, s.topicRow(s.topics[name]))
		}
	}
	return d, nil
}
