package replay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/schema/exact"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/eventlog"
)

// An entity's decisions can't be compared, because they depend on when they were made. A deploy never reruns old
// commands anyway. It only recomputes states from the stored events, so the comparison does the same. It always
// applies all of a key's events, up to the deployed state's version.

// statesOf returns the name of an entity's state store. The report lists the entity under that name.
func statesOf(e *entityinfo.Entity) string { return entityinfo.States.Of(e.Name) }

// chooseEntities splits Config.Topics into the entities whose states will be compared and the remaining names. It
// also removes the outputs that entities write from the graph.
func (r *replay) chooseEntities() (entities []*entityinfo.Entity, others []string) {
	others = slices.Clone(r.Topics)
	if !r.Diff {
		return nil, others
	}
	r.graph.outputs = slices.DeleteFunc(r.graph.outputs, (*output).comesFromEntity)
	for i := range r.Plan.Entities {
		if e := &r.Plan.Entities[i]; len(r.Topics) == 0 || slices.Contains(r.Topics, statesOf(e)) {
			entities, others = append(entities, e), slices.DeleteFunc(others, func(name string) bool { return name == statesOf(e) })
		}
	}
	if len(r.Topics) > 0 && len(others) == 0 {
		r.graph.outputs = nil
	}
	return entities, others
}

// folding recomputes one key's state from its events, for comparison with the deployed state.
type folding struct {
	// Snapshot is the deployed state, if there is one.
	entityinfo.Snapshot

	// state is the state so far, and folded is the number of events applied. replayed is the state's JSON as of Version.
	state    any
	folded   int64
	replayed []byte
	err      error
}

// compareStates compares an entity's deployed states with recomputed ones. It holds one partition's states in memory
// at a time.
func (r *replay) compareStates(ctx context.Context, e *entityinfo.Entity) error {
	s := &summary{name: statesOf(e), table: true}
	r.report.outputs = append(r.report.outputs, s)
	r.note("The states of entities are computed from all of their events, whatever the range is. No command is decided again.")
	deployed, err := catalog.Read(ctx, r.Client, e.Name)
	if err != nil {
		return err
	}
	events := entityinfo.Events.Of(e.Name)
	states := catalog.StatesTopic(e.Name, cmp.Or(deployed.App, r.App))
	topics, err := r.Client.Topics(ctx, events, states)
	if err != nil || topics[events] == nil || deployed.Program == nil {
		s.obstacle = "no app has run the entity on this cluster"
		return err
	}
	lineage, err := catalog.ReadLineage(ctx, r.Client, events)
	if err != nil {
		return err
	}
	log := eventlog.Log{Client: r.Client, Entity: e, Logger: r.Log}
	for _, p := range topics[events].All() {
		keys := map[string]*folding{}
		if topics[states] != nil { // read the states before the events, so that every state's events are found
			keys, err = r.deployedStates(ctx, e, client.Partition{Topic: states, Partition: p.Partition})
			if err != nil {
				return err
			}
		}
		if err := log.EachOwned(ctx, lineage, p, func(event *plan.Record) error {
			if keys[string(event.Key)] == nil {
				keys[string(event.Key)] = &folding{}
			}
			r.report.records++
			if r.report.records%4096 == 0 {
				r.progress().Stringer("partition", p).Int64("offset", event.Offset).Msg("replay: computing entity states")
			}
			keys[string(event.Key)].add(e.Code, event.Value)
			return nil
		}); err != nil {
			return explainAccess(events, err)
		}
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			r.countState(s, key, keys[key])
		}
	}
	return nil
}

// deployedStates returns the states in a changelog partition that the deployed app would use, by key.
func (r *replay) deployedStates(ctx context.Context, e *entityinfo.Entity, p client.Partition) (map[string]*folding, error) {
	var epoch entityinfo.Epoch
	pending := client.Partition{Topic: entityinfo.Pending.Of(e.Name), Partition: p.Partition}
	err := r.Client.ReadCommitted(ctx, pending, 0, client.LatestOffset, func(row *plan.Record) error {
		if string(row.Key) != entityinfo.EpochKey {
			return nil
		}
		return json.Unmarshal(row.Value, &epoch)
	})
	if err != nil {
		return nil, explainAccess(pending.Topic, err)
	}

	states := map[string]*folding{}
	err = r.Client.ReadCommitted(ctx, p, 0, client.LatestOffset, func(row *plan.Record) error {
		f := &folding{}
		delete(states, string(row.Key))
		if json.Unmarshal(row.Value[min(len(row.Value), statekey.TimestampSize):], &f.Snapshot) == nil && f.Epoch == epoch.Number {
			states[string(row.Key)] = f
		}
		return nil
	})
	return states, explainAccess(p.Topic, err)
}

// add applies the next event. Events beyond the deployed state's version aren't compared, but can still reveal errors.
func (f *folding) add(code entityinfo.Code, event []byte) {
	if version, _ := statekey.EventVersion(event); f.err == nil && version != f.folded+1 {
		f.err = fmt.Errorf("event %d is missing", f.folded+1)
	}
	if f.err != nil {
		return
	}
	f.state, f.err = code.Evolve(f.state, event)
	f.folded++
	if f.err == nil && f.folded == f.Version {
		f.replayed, f.err = code.EncodeState(f.state)
	}
}

func (r *replay) countState(s *summary, key string, f *folding) {
	if f.err == nil && f.folded < f.Version {
		f.err = errors.New("its last events are missing")
	}
	result := different
	deployed := plan.Text([]byte(f.State))
	replayed := plan.Text(f.replayed)
	switch {
	case f.err != nil:
		replayed = "fails: " + f.err.Error()
	case f.Version == 0:
		result = uncomputed
	case tolerance(r.Tolerance).equal(parseJSON(f.State), parseJSON(f.replayed), 0):
		result = equal
	}
	s.counts[result]++
	if result == different && s.counts[result] <= int64(r.Examples) {
		s.examples = append(s.examples, example{
			result, printable.String(fmt.Sprintf("%s at version %d", key, f.Version)), printable.String(deployed), printable.String(replayed),
		})
	}
}

func parseJSON(data []byte) reflect.Value {
	tree, _ := exact.JSONTree(data) // can't fail: data comes from a JSON encoder
	return reflect.ValueOf(tree)
}
