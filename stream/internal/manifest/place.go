package manifest

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// StorePlace returns the place of a store.
func StorePlace(name string) string { return "store " + name }

// PlaceOf identifies an operator's store or output as "store NAME" or "topic NAME". It returns "" if the operator has
// neither.
func (d *Description) PlaceOf(o *Operator) string {
	switch {
	case o.Store != "":
		return StorePlace(o.Store)
	case o.Role == prop.Sink:
		return "topic " + d.TopicOf(*o)
	}
	return ""
}

// PlacesOf returns [Description.PlaceOf] for each of some operators.
func (d *Description) PlacesOf(operators []*Operator) (places []string) {
	for _, o := range operators {
		places = append(places, d.PlaceOf(o))
	}
	return places
}

// HasPlace reports whether the program has a store or an output.
func (d *Description) HasPlace(place string) bool {
	return slices.ContainsFunc(d.Operators, func(o Operator) bool { return d.PlaceOf(&o) == place })
}

// SinksOf returns the operators that write an output.
func (d *Description) SinksOf(place string) []*Operator {
	return slices.DeleteFunc(d.Sinks(), func(sink *Operator) bool { return d.PlaceOf(sink) != place })
}
