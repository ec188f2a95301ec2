package plan

import "slices"

// MergedInputs is a group of input topics whose records a sub-topology processes in event-time order.
type MergedInputs struct {
	Topics []string `json:"topics"`
	// Repartitioned is set if the records of all partitions can meet. Otherwise only partitions with the same number do.
	Repartitioned bool `json:"repartitioned,omitempty"`
}

// Includes reports whether m merges all partitions that other merges.
func (m MergedInputs) Includes(other MergedInputs) bool {
	if other.Repartitioned && !m.Repartitioned {
		return false
	}
	isMissing := func(topic string) bool { return !slices.Contains(m.Topics, topic) }
	return !slices.ContainsFunc(other.Topics, isMissing)
}

// MergedInputs returns a group for each sub-topology that orders the records of several input partitions.
func (p *Physical) MergedInputs(app string) (groups []MergedInputs) {
	isOrdered := func(s Source) bool { return s.Ordered && !s.FromChangelog }
	writers := p.writersOfTopics(app, false)
	byTopic := p.inputs()
	isInternal := func(topic string) bool { return byTopic[topic] == nil }
	for _, sub := range p.SubTopologies {
		var inputs, repartitions int
		for _, s := range sub.Sources {
			if isOrdered(s) && s.Internal {
				repartitions++
			} else if isOrdered(s) {
				inputs++
			}
		}
		if inputs > 1 || repartitions > 0 {
			_, stages := writers.upstream(sub.ID, isOrdered)
			upstream := slices.Concat(stages...)
			groups = append(groups, MergedInputs{Topics: slices.DeleteFunc(upstream, isInternal), Repartitioned: repartitions > 0})
		}
	}
	return groups
}

// Input returns the source that reads one of the app's input topics, or nil if the topic isn't an input.
func (p *Physical) Input(topic string) *Source {
	for _, sub := range p.SubTopologies {
		for i, s := range sub.Sources {
			if s.Name == topic && s.isInput() {
				return &sub.Sources[i]
			}
		}
	}
	return nil
}

// inputs returns the result of [Physical.Input] for all input topics.
func (p *Physical) inputs() map[string]*Source {
	inputs := map[string]*Source{}
	for _, sub := range p.SubTopologies {
		for i, s := range sub.Sources {
			if s.isInput() {
				inputs[s.Name] = &sub.Sources[i]
			}
		}
	}
	return inputs
}

func (s *Source) isInput() bool { return !s.Internal && !s.Redrive }
