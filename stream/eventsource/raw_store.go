package eventsource

import (
	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// rawStore is a processor store that holds raw bytes. It has no cache, so every write becomes a changelog record. If a read or
// write fails, the task stops, even if the processor ignores the error.
//
// A query must specify its partition, because the row keys differ from the input's keys.
type rawStore struct {
	topology.ProcessorStore
	bridge.EncodedStore[topology.ProcessorContext]
}

// newRawStore returns a store. Its row keys must follow the layout that spec.Kind requires. ownerOf finds a row's
// entity key, so that a rescale can move the row to the right partition.
func newRawStore(spec state.Spec, ownerOf func(row []byte) []byte) *rawStore {
	// Entities declare their stores before there is a topology. Any builder will do, because a store isn't tied to it.
	declared, encoded := sealed.Open(topology.New()).NewEncodedStore(spec)
	encoded.SetRouting(serde.String.Name(), ownerOf)
	return &rawStore{ProcessorStore: declared, EncodedStore: encoded}
}
