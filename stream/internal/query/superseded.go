package query

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/report"
)

// A superseded process gets queries until the rollout removes it. It passes them to the version that took over. A deploy
// only checks that the new program can read the old rows, so this file checks the other direction.

// successor describes the generation that has superseded this process. It is immutable.
type successor struct {
	revision int64
	program  string
	// readable contains the stores whose rows this program would decode correctly.
	readable map[string]bool
}

// askSuccessor makes one attempt to answer a request in a superseded process.
func (q *Service) askSuccessor(ctx context.Context, req Request) (Page, error) {
	if req.Here {
		return Page{}, &report.NotOwnerError{Task: req.Task}
	}
	next, err := q.currentSuccessor(ctx)
	if err != nil {
		return Page{}, fmt.Errorf("%w: %w", errOtherVersion, err)
	}
	if !next.readable[req.Store] {
		return Page{}, fmt.Errorf("%w, and has removed store %q or changed its format: send the request to a process of that version", ErrSuperseded, req.Store)
	}
	req.Program = next.program
	req.Identity = "" // a rebuilt store is as good as a kept one
	return q.askAnyMember(ctx, req)
}

func (q *Service) currentSuccessor(ctx context.Context) (*successor, error) {
	if known := q.successor.Load(); known != nil && known.revision >= q.currentTenure().census.Revision {
		return known, nil
	}
	record, err := q.cfg.Deployer.Lifecycle().Read(ctx)
	if err != nil {
		return nil, err
	}
	next := &successor{revision: record.Revision, program: record.Program}
	if record.Manifest != nil {
		manifest, err := deploy.DecodeManifest(record.Manifest)
		if err != nil {
			return nil, err
		}
		next.readable = readableStores(q.cfg.Topics.Manifest(), manifest)
	}
	q.successor.Store(next)
	return next, nil
}

// readableStores returns the writer's stores that the reader's program can query.
func readableStores(reader, writer *deploy.Manifest) map[string]bool {
	readable := map[string]bool{}
	for _, own := range reader.Stores {
		readable[own.Name] = slices.ContainsFunc(writer.Stores, func(other deploy.ManifestStore) bool {
			return other.Name == own.Name && canReadStore(own, other)
		})
	}
	return readable
}

func canReadStore(reader, writer deploy.ManifestStore) bool {
	switch {
	case reader.Kind != writer.Kind, reader.Layout != writer.Layout, reader.Fold != writer.Fold:
		return false
	case reader.Partitions != writer.Partitions, reader.WindowSizeMS != writer.WindowSizeMS, !reflect.DeepEqual(reader.Windows, writer.Windows):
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
