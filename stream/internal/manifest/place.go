package manifest

import (
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Place identifies a store or an output across programs, whatever its operator is called. It is stored and printed as "store NAME"
// or "topic NAME". A sink with an external target has the place of the topic that buffers its records.
type Place string

// NoPlace is the place of an operator that has neither a store nor an output.
const NoPlace Place = ""

const (
	storePrefix = "store "
	topicPrefix = "topic "
)

// StorePlace returns the place of a store.
func StorePlace(name string) Place { return Place(storePrefix + name) }

// TopicPlace returns the place of a topic, given its full name.
func TopicPlace(name string) Place { return Place(topicPrefix + name) }

// Store returns the name of the place's store, or false if the place isn't a store.
func (p Place) Store() (name string, ok bool) { return strings.CutPrefix(string(p), storePrefix) }

// PlaceOf returns the place of an operator's store or output, or [NoPlace].
func (d *Description) PlaceOf(o *Operator) Place {
	switch {
	case o.Store != "":
		return StorePlace(o.Store)
	case o.Role == prop.Sink:
		return TopicPlace(d.TopicOf(*o))
	}
	return NoPlace
}

// PlacesOf returns [Description.PlaceOf] for each of some operators.
func (d *Description) PlacesOf(operators []*Operator) (places []Place) {
	for _, o := range operators {
		places = append(places, d.PlaceOf(o))
	}
	return places
}

// HasPlace reports whether the program has a store or an output.
func (d *Description) HasPlace(place Place) bool {
	return slices.ContainsFunc(d.Operators, func(o Operator) bool { return d.PlaceOf(&o) == place })
}

// SinksOf returns the operators that write an output.
func (d *Description) SinksOf(place Place) []*Operator {
	return slices.DeleteFunc(d.Sinks(), func(sink *Operator) bool { return d.PlaceOf(sink) != place })
}
