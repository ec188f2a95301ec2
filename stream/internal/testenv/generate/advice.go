package generate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
)

// Follow makes the edits that a comparison advises, in the editor's copy of the refused program. The model can't predict the
// resulting case, so it is only fit for another comparison. Follow returns an error if the generator can't express an edit.
func (e *Editor) Follow(refused Case, compared *deploy.Comparison, edits []deploy.Edit) (Case, error) {
	next := refused
	next.Sinks = nil // a trial build must not replace the sinks' targets
	next.advisedMigrations = map[int]topology.SerdeOption{}
	next.advisedGroupings = map[int][]topology.RepartitionOption{}
	var dropped []string
	var replaced []int
	for _, edit := range edits {
		if edit.Kind == deploy.AddDropped {
			dropped = append(dropped, edit.Operator)
			continue
		}
		id := refused.stepOfOperator(compared.Program, edit.Operator)
		if id < 0 {
			return next, fmt.Errorf("no step can take the edit: %s", edit.Text)
		}
		isGrouping := e.p[id].Op == model.Regroup && edit.Operator == stepName(id)
		switch edit.Kind {
		case deploy.AddMigration:
			from, to := valueSerde(compared.Running, edit.Operator), valueSerde(compared.Program, edit.Operator)
			option := migration(edit.Version, from, to)
			if option == nil {
				return next, fmt.Errorf("the generator lacks a migration from %s to %s", from, to)
			}
			if isGrouping {
				next.advisedGroupings[id] = append(next.advisedGroupings[id], option)
			} else {
				next.advisedMigrations[id] = option
			}
		case deploy.RemoveHistory:
			e.p[id].How.History = false
		case deploy.ReplaceOutput:
			replaced = append(replaced, id)
		default:
			advised := e.p[id]
			advised.How.Version = edit.Version
			advised.How.Past = map[deploy.EditKind]model.Past{deploy.AddFromNow: model.FromNow, deploy.AddFromRetained: model.FromRetained}[edit.Kind]
			if isGrouping {
				next.advisedGroupings[id] = append(next.advisedGroupings[id], (&step{Step: &advised}).version())
			} else {
				e.p[id] = advised
			}
		}
	}
	for _, id := range replaced {
		e.rename(id)
	}
	if !e.isValid() {
		return next, fmt.Errorf("the program has no room for %d new outputs", len(replaced))
	}
	next.Program = e.p
	next.Extend = func(t *topology.Topology) {
		if refused.Extend != nil {
			refused.Extend(t)
		}
		for _, name := range dropped {
			t.Dropped(name)
		}
	}
	return next, nil
}

// stepOfOperator returns the step that has built an operator, or -1. An output is recognized by its topic. Any other operator
// without a name is recognized by its version, which an [Editor] never gives to two steps.
func (c Case) stepOfOperator(m *manifest.Manifest, name string) int {
	at := slices.IndexFunc(m.Operators, func(o manifest.Operator) bool { return o.Name == name })
	for id, s := range c.Program {
		writes := s.Op == model.To && at >= 0 && (strings.HasSuffix(m.Operators[at].Topic, c.Topic(id)) || strings.HasSuffix(name, c.Topic(id)))
		if c.Has(id) && (isNamedBy(id, name) || writes) {
			return id
		}
	}
	return slices.IndexFunc(c.Program, func(s model.Step) bool {
		return at >= 0 && s.How.Version > 1 && s.How.Version == m.Operators[at].Version
	})
}

// isNamedBy reports whether a step has given an operator its name, such as "s16" or "s16-groups". A default name such as
// "s16-groups.stream.to.t40" only begins with an upstream operator's name, and may belong to any later step.
func isNamedBy(id int, name string) bool {
	isDefault := strings.Contains(name, ".")
	return !isDefault && (name == stepName(id) || strings.HasPrefix(name, stepName(id)+"-"))
}

// valueSerde returns the name of the serde for the values in an operator's store.
func valueSerde(m *manifest.Manifest, operator string) (name string) {
	for _, s := range m.Stores {
		for _, t := range s.Types {
			if strings.TrimSuffix(s.Operator, ".rows") == operator && !t.Key {
				name = t.Current().Serde
			}
		}
	}
	return name
}

// migration returns a Migrate option between the types of two default serdes, or nil if it doesn't know one of them.
func migration(version int, from, to string) topology.SerdeOption {
	switch from {
	case "string":
		return migrationFrom[string](version, to)
	case "int64":
		return migrationFrom[int64](version, to)
	case "float64":
		return migrationFrom[float64](version, to)
	}
	return nil
}

func migrationFrom[Old any](version int, to string) topology.SerdeOption {
	switch to {
	case "string":
		return topology.Migrate(version, func(Old) string { return "" })
	case "int64":
		return topology.Migrate(version, func(Old) int64 { return 0 })
	case "float64":
		return topology.Migrate(version, func(Old) float64 { return 0 })
	}
	return nil
}
