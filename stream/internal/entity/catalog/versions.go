package catalog

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// HistoryStore describes the store that holds an entity's events.
func HistoryStore(entity string) state.Spec {
	return state.Spec{
		Name: entityinfo.History.Of(entity), Kind: state.Events, Topic: entityinfo.Events.Of(entity),
		KeyFormat: "string", ValueFormat: entityinfo.EventFormat,
	}
}

// StatesTopic returns the changelog in which an app keeps an entity's snapshots.
func StatesTopic(entity, app string) string {
	return plan.ChangelogTopic(app, state.Spec{Name: entityinfo.States.Of(entity)})
}

// KnownVersions returns the highest version that each key is known to have reached, without reading any event. It uses
// the snapshots and the recent commands' outcomes, which are committed together with the events. app may be "".
func KnownVersions(ctx context.Context, c *client.Client, entity, app string) (map[string]int64, error) {
	known := map[string]int64{}
	learnFrom := func(topic string, versionIn func(*plan.Record) (string, int64, error)) error {
		return c.ReadTopic(ctx, topic, func(r *plan.Record) error {
			key, version, err := versionIn(r)
			if err != nil {
				return fmt.Errorf("the version at offset %d: %w", r.Offset, err)
			}
			if version > known[key] {
				known[key] = version
			}
			return nil
		})
	}
	err := learnFrom(entityinfo.Outcomes.Of(entity), outcomeVersion)
	if err == nil && app != "" {
		err = learnFrom(StatesTopic(entity, app), snapshotVersion)
	}
	return known, err
}

// WrittenPartitions returns the partitions of the recorded events topic that held records at the app's last commits.
// Unlike the snapshots, this evidence survives a reset. app may be "".
func WrittenPartitions(ctx context.Context, c *client.Client, entity, app string) (map[int32]bool, error) {
	written := map[int32]bool{}
	o := EventsOf(entity)
	_, id, err := o.Recorded(ctx, c)
	if err != nil || id == "" || id == NoTopic || app == "" {
		return written, err
	}
	decoded, err := hex.DecodeString(id)
	if err != nil {
		return nil, fmt.Errorf("the topic ID in the catalog: %w", err)
	}
	var log state.LogID
	copy(log.Topic[:], decoded)
	log.Cluster, err = c.ClusterID(ctx)
	if err != nil {
		return nil, err
	}
	committed, err := c.CommittedSoFar(ctx, app, nil)
	for p, commit := range plantopic.SalvageOffsets(committed) {
		if commit.Checkpoint.Changelogs.Of(o.Topic, p.Partition, log) > 0 {
			written[p.Partition] = true
		}
	}
	return written, err
}

// snapshotVersion returns the entity key and the version in a snapshot's record. The version is 0 for a tombstone.
func snapshotVersion(r *plan.Record) (key string, version int64, err error) {
	var row entityinfo.Snapshot
	if len(r.Key) > 0 && len(r.Value) > statekey.TimestampSize {
		err = json.Unmarshal(r.Value[statekey.TimestampSize:], &row)
	}
	return string(r.Key), row.Version, err
}

// outcomeVersion returns the entity key and the version in an outcome's record. The version is 0 for a tombstone, and
// for rows that belong to no key.
func outcomeVersion(r *plan.Record) (key string, version int64, err error) {
	storeKey, _ := statekey.StoreKey(nil, state.Window, r.Key)
	_, keyAndID, _ := statekey.SplitWindowKey(storeKey)
	key, _, _ = entityinfo.SplitOutcomeKey(keyAndID)
	var row entityinfo.Outcome
	if key != "" && len(r.Value) > 0 {
		err = json.Unmarshal(r.Value, &row)
	}
	return key, row.Version, err
}
