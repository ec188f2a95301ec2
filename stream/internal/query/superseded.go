package query

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// A superseded process gets queries until the rollout removes it. It passes them to the version that took over. A deploy
// only checks that the new program can read the old rows, so this file checks the other direction.

// generation describes the version that serves the app instead of this process. It is immutable.
type generation struct {
	revision int64
	program  string
	// readable contains the stores whose rows this program would decode correctly.
	readable map[string]manifest.Store
}

// askServing makes one attempt to answer a request in a process that is superseded, or waits for a rescale's cutover.
func (q *Service) askServing(ctx context.Context, req Request) (Page, error) {
	if req.Here {
		return Page{}, &report.NotOwnerError{Task: req.Task}
	}
	serving, err := q.servingGeneration(ctx)
	if err != nil {
		return Page{}, err
	}
	own := q.stores[req.Store]
	store, isReadable := serving.readable[req.Store]
	const refusal = "%w, and has %s store %q: send the request to a process of that version"
	switch {
	case !isReadable:
		return Page{}, fmt.Errorf(refusal, ErrSuperseded, "removed or reformatted", req.Store)
	case req.IsDerived && q.IsSuperseded() && store.Changelog != own.identity:
		// Old functions on rebuilt rows would give a result that neither version has.
		return Page{}, fmt.Errorf(refusal, ErrSuperseded, "replaced the rows that this program would filter or map in", req.Store)
	case req.Route == ToPartition && store.Partitions != q.counts[own.sub]:
		return Page{}, fmt.Errorf(refusal, ErrSuperseded, "moved the keys to other partitions of", req.Store)
	}
	if err := req.addressTo(store.Partitions); err != nil {
		return Page{}, err
	}
	req.Program = serving.program
	req.Identity = "" // a rebuilt store is as good as a kept one
	return q.askAnyMember(ctx, req)
}

// servingGeneration returns the recorded generation. Its errors are temporary.
func (q *Service) servingGeneration(ctx context.Context) (*generation, error) {
	if known := q.serving.Load(); known != nil && known.revision >= q.currentTenure().census.Revision {
		return known, nil
	}
	record, err := q.cfg.Deployer.Lifecycle().Read(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errOtherVersion, err)
	}
	next := &generation{revision: record.Revision, program: record.Program}
	if record.Manifest != nil {
		manifest, err := manifest.Decode(record.Manifest)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errOtherVersion, err)
		}
		next.readable = readableStores(q.cfg.Topics.Manifest(), manifest)
	}
	q.serving.Store(next)
	return next, nil
}

// readableStores returns the writer's stores that the reader's program can query.
func readableStores(reader, writer *manifest.Manifest) map[string]manifest.Store {
	readable := map[string]manifest.Store{}
	for _, other := range writer.Stores {
		if slices.ContainsFunc(reader.Stores, func(own manifest.Store) bool { return own.Name == other.Name && canReadStore(own, other) }) {
			readable[other.Name] = other
		}
	}
	return readable
}

func canReadStore(reader, writer manifest.Store) bool {
	switch {
	case reader.Kind != writer.Kind, reader.Layout != writer.Layout, reader.Fold != writer.Fold:
		return false
	case reader.WindowSizeMS != writer.WindowSizeMS, !reflect.DeepEqual(reader.Windows, writer.Windows):
		return false
	case len(reader.Types) == 0:
		return reader.Key == writer.Key && reader.Value == writer.Value
	}
	return slices.EqualFunc(reader.Types, writer.Types, canReadType)
}

// canReadType accepts equal types, and JSON values to which the writer has only added fields.
func canReadType(reader, writer plan.StoredType) bool {
	read, written := reader.Current(), writer.Current()
	areJSON := strings.HasPrefix(read.Serde, "json(") && strings.HasPrefix(written.Serde, "json(")
	haveSameEncoding := areJSON || read.Serde == written.Serde
	if !haveSameEncoding || read.Number != written.Number {
		return false
	}
	for _, change := range shape.Compare(written.Shape, read.Shape, false) {
		isOnlyInWriter := change.Field != "" && change.Misreads
		if reader.Key || !areJSON || !isOnlyInWriter {
			return false
		}
	}
	return true
}
