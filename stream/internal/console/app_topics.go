package console

import (
	"context"
	"maps"
	"slices"
)

type appTopicsData struct {
	appHead
	// Own lists the app's internal topics, and Others lists its inputs and outputs.
	Own    []topicRow `json:"own"`
	Others []topicRow `json:"others"`
}

func appTopicsPage(ctx context.Context, r *request, a *app) (any, error) {
	s, err := r.snapshot()
	if err != nil {
		return nil, err
	}
	d, owners := appTopicsData{a.appHead, []topicRow{}, []topicRow{}}, r.declared(s).owners
	for _, name := range slices.Sorted(maps.Keys(s.topics)) {
		if owners[name] == a.App {
			d.Own = append(d.Own, s.topicRow(s.topics[name]))
		} else if slices.Contains(a.graph.Topics, name) {
			d.Others = append(d.Others, s.topicRow(s.topics[name]))
		}
	}
	return d, nil
}
