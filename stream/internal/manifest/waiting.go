package manifest

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// WaitingPlace is an internal topic or a store in which records can wait.
type WaitingPlace struct {
	Operator string
	// Topic is the internal topic, or the changelog of the store.
	Topic string
	// Store is nil for a topic.
	Store *Store
}

// TopicsOf returns the places' topics, skipping stores without a changelog.
func TopicsOf(places []WaitingPlace) (topics []string) {
	for _, p := range places {
		if p.Topic != "" {
			topics = append(topics, p.Topic)
		}
	}
	return topics
}

// String returns a description such as `store "calls"`.
func (p WaitingPlace) String() string {
	if p.Store != nil {
		return fmt.Sprintf("store %q", p.Store.Name)
	}
	return "topic " + p.Topic
}

// Drains reports whether the place empties by itself, without further input and without time having to advance.
func (p WaitingPlace) Drains() bool { return p.Store == nil || p.Store.Holds == prop.HoldsCalls }

// IsPermanent reports whether the place is a store that survives a reset.
func (p WaitingPlace) IsPermanent() bool { return p.Store != nil && p.Store.Permanent }

// WaitingPlaces returns the plan's internal topics and stores in which records can wait.
func (d *Description) WaitingPlaces() (places []WaitingPlace) {
	for _, t := range d.Repartitions {
		places = append(places, WaitingPlace{Operator: t.Operator, Topic: t.Topic})
	}
	for i := range d.Stores {
		s := &d.Stores[i]
		if s.Holds != prop.HoldsNothing {
			places = append(places, WaitingPlace{s.Operator, s.Changelog, s})
		}
	}
	return places
}

// DrainablePlaces returns the places that a drain empties.
func (d *Description) DrainablePlaces() []WaitingPlace {
	return slices.DeleteFunc(d.WaitingPlaces(), func(p WaitingPlace) bool { return !p.Drains() })
}

// RepartitionPlaces returns the repartition topics, without the topics of sinks.
func (m *Manifest) RepartitionPlaces() []WaitingPlace {
	return slices.DeleteFunc(m.WaitingPlaces(), func(p WaitingPlace) bool { return p.Store != nil || slices.Contains(m.SinkTopics(), p.Topic) })
}
