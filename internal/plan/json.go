package plan

import "encoding/json"

// The JSON of a plan has the same contents as [Physical.Describe].
type (
	jsonPlan struct {
		SubTopologies []jsonSubTopology `json:"sub_topologies"`
		Globals       []string          `json:"globals,omitempty"`
	}
	jsonSubTopology struct {
		ID            int         `json:"id"`
		Sources       []jsonTopic `json:"sources"`
		Sinks         []jsonTopic `json:"sinks"`
		Copartitioned [][]string  `json:"copartitioned"`
		Stores        []jsonStore `json:"stores"`
		Operators     []Operator  `json:"operators"`
	}
	jsonTopic struct {
		Topic      string `json:"topic"`
		Operator   string `json:"operator"`
		Internal   bool   `json:"internal,omitempty"`
		Partitions int32  `json:"partitions,omitempty"`
		DeadLetter bool   `json:"dead_letter,omitempty"`
	}
	jsonStore struct {
		Name      string `json:"name"`
		Changelog bool   `json:"changelog"`
	}
)

// MarshalJSON implements json.Marshaler. The result has the same contents as [Physical.Describe]. Lists are never null.
func (p *Physical) MarshalJSON() ([]byte, error) {
	out := jsonPlan{SubTopologies: []jsonSubTopology{}, Globals: p.Globals}
	for i := range p.SubTopologies {
		out.SubTopologies = append(out.SubTopologies, p.SubTopologies[i].json())
	}
	return json.Marshal(out)
}

func (s *SubTopology) json() jsonSubTopology {
	out := jsonSubTopology{
		ID: s.ID, Sources: []jsonTopic{}, Sinks: []jsonTopic{}, Copartitioned: [][]string{},
		Stores: []jsonStore{}, Operators: []Operator{},
	}
	for _, t := range s.Sources {
		out.Sources = append(out.Sources, jsonTopic{Topic: t.Name, Operator: t.Operator, Internal: t.Internal, Partitions: t.Partitions})
	}
	for _, t := range s.Sinks {
		out.Sinks = append(out.Sinks, jsonTopic{
			Topic: t.Name, Operator: t.Operator, Internal: t.Internal, Partitions: t.Partitions, DeadLetter: t.DeadLetter,
		})
	}
	for _, group := range s.Copartitioned {
		names := []string{}
		for _, source := range group {
			names = append(names, s.Sources[source].Name)
		}
		out.Copartitioned = append(out.Copartitioned, names)
	}
	for _, spec := range s.Stores {
		out.Stores = append(out.Stores, jsonStore{Name: spec.Name, Changelog: !spec.NoChangelog})
	}
	for _, o := range s.Operators {
		o.Inputs = append([]string{}, o.Inputs...)
		out.Operators = append(out.Operators, o)
	}
	return out
}
