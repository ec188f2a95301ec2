package admin

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Entities and Permanent stores survive a reset, so each input record must still reach them exactly once. A reset
// therefore keeps the offsets of their inputs, even if the checkpoints that go with these offsets are unreadable.

// continues reports whether an offset must stay where it is.
func (r *reset) continues(o checkpoint.Commit, t *client.Topic) bool {
	switch {
	case o.Checkpoint.IsForOtherTopic(t.ID):
		return false
	case r.manifest == nil:
		return o.Checkpoint.Reset.Continues
	case o.Unreadable != nil && r.ranWithOtherTopic(t):
		return false
	}
	return r.manifest.Continues(t.Name)
}

// ranWithOtherTopic reports whether the manifest knows an input by a different ID.
func (r *reset) ranWithOtherTopic(t *client.Topic) bool {
	return slices.ContainsFunc(r.manifest.Topics, func(ran deploy.ManifestTopic) bool {
		return ran.Topic == t.Name && ran.ID != "" && ran.ID != base64.RawURLEncoding.EncodeToString(t.ID[:])
	})
}

// keepsOffsets reports whether any input continues.
func (r *reset) keepsOffsets() bool {
	for _, o := range r.offsets {
		if o.Checkpoint.Reset.Continues {
			return true
		}
	}
	return false
}

// checkPermanent refuses a reset if the kept offsets don't tell which records have reached a Permanent store. Records
// before an offset may still be on their way, in a topic or a store that the reset deletes. And if an input is sorted,
// only its checkpoint knows which records after the offset are already processed.
func (r *reset) checkPermanent(ctx context.Context, fetched map[client.Partition]client.Offset, committed plantopic.Offsets) error {
	if r.manifest == nil || r.manifest.Resetting || r.cfg.AcceptLostRecords {
		return nil
	}
	places := r.manifest.PlacesBeforePermanent()
	for p, o := range committed {
		lostSorter := o.Unreadable != nil && checkpoint.MayHaveSorter(fetched[p].Metadata)
		input := deploy.Place{Topic: p.Topic}
		if lostSorter && r.manifest.Continues(p.Topic) && !r.hasCommands(p.Topic) && !slices.Contains(places, input) {
			places = append(places, input)
		}
	}
	waiting, err := r.waiting(ctx, places, committed)
	if err != nil || len(waiting) == 0 {
		return err
	}
	return fmt.Errorf("%s may have unfinished records for a Permanent store, which a reset would lose or repeat: "+
		"first run the app's last version with --until-end; or, to accept that, run the program with "+
		"--reset --accept-lost-records (Config.AcceptLostRecords)", waiting[0])
}

// hasCommands reports whether a topic has the commands of an entity, which are never sorted.
func (r *reset) hasCommands(topic string) bool {
	return slices.ContainsFunc(r.manifest.Entities, func(e entityinfo.Entity) bool { return e.Name+"-commands" == topic })
}
