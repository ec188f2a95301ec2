package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/cluster/recovery"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// This file runs a restore while the node starts. recovery/restore.go explains the steps.

var restoreTime = rule{form: "a time such as 2027-01-31T14:05:00Z", accepts: func(s string) bool {
	_, err := time.Parse(time.RFC3339, s)
	return err == nil
}}

var lossID = rule{form: "the 12 characters that a refused restore has printed", accepts: regexp.MustCompile(`^[0-9a-f]{12}$`).MatchString}

// time returns the requested time, or zero for the newest instant. The settings must have been validated.
func (r *RestoreSettings) time() time.Time {
	at, _ := time.Parse(time.RFC3339, r.Time)
	return at
}

// originFunc is the type of quorum.FormationConfig.Origin.
type originFunc = func([]quorum.Candidate) (json.RawMessage, error)

// planOrigin decides what the cluster will start from, should this new node get to propose it.
func (b *Broker) planOrigin(ctx context.Context) (originFunc, error) {
	occupied := b.checkUnoccupied(ctx) // this is only an error if the node doesn't find a cluster to join
	if b.restoreFrom.bucket == nil {
		return func([]quorum.Candidate) (json.RawMessage, error) { return nil, occupied }, nil
	}
	// A node that replaces a lost one may still have the settings of a restore from months ago. It only joins its cluster, so
	// a failure to plan the restore matters only if this node gets to propose.
	origin, unplanned := b.planRestore(ctx)
	switch {
	case errors.Is(unplanned, ErrConfig):
		return nil, b.restoreError(unplanned)
	case unplanned != nil:
		unplanned = b.restoreError(unplanned)
		b.logger.Warn().Err(unplanned).Msg("this node cannot begin a restore, so it can only join other nodes")
	}
	return func(nodes []quorum.Candidate) (json.RawMessage, error) {
		complete, err := origin.WithBrokers(nodes, b.cfg.restoreBrokers())
		if err := cmp.Or(unplanned, occupied, err); err != nil {
			return nil, err
		}
		return json.Marshal(complete)
	}, nil
}

func (c *Config) restoreBrokers() int { return cmp.Or(c.Restore.Brokers, c.BootstrapExpect) }

func (b *Broker) restoreError(err error) error {
	return fmt.Errorf("restore %s: %w", b.restoreFrom.url, err)
}

// planRestore chooses the point to restore.
func (b *Broker) planRestore(ctx context.Context) (recovery.Origin, error) {
	if logs, err := b.directory.List(); err != nil || len(logs) > 0 {
		return recovery.Origin{}, cmp.Or(err, fmt.Errorf("%w: data directory %s already has partitions: use an empty directory", ErrConfig, b.cfg.DataDir))
	}
	catalog, err := backup.OpenCatalog(b.restoreFrom.store(ctx))
	if err != nil {
		return recovery.Origin{}, err
	}
	point, err := catalog.At(b.cfg.Restore.time())
	if err != nil {
		return recovery.Origin{}, err
	}
	if err := catalog.Unreadable(); err != nil {
		b.logger.Warn().Err(err).Msg("the backup has lost manifests. After the restore, repeat any erasures that were made during the lost instants")
	}
	if err := checkTopicDefaults(point.TopicDefaults, b.cfg.Topics.Defaults); err != nil {
		return recovery.Origin{}, err
	}
	if b.takesOver {
		b.logger.Info().Str("backup", b.backupTo.url).Msg("making sure that no other cluster is writing to the backup")
		continued, err := backup.OpenCatalog(b.backupTo.store(ctx))
		if err != nil {
			return recovery.Origin{}, fmt.Errorf("cannot continue %s, so give the new cluster another backup.url: %w", b.backupTo.url, err)
		}
		if err := continued.CheckTakeOver(point, b.cfg.Backup.Retention); err != nil {
			return recovery.Origin{}, err
		}
		if newest := catalog.Times()[len(catalog.Times())-1]; !newest.Equal(point.Time) {
			b.logger.Warn().Time("instant", point.Time).Time("newest", newest).
				Msg("going back in time. The later instants can still be restored, until backup.retention.ms has passed")
		}
	}
	origin, err := recovery.NewOrigin(catalog, point, b.cfg.Restore.time(), time.Now())
	origin.Generation.Restore.Loss = b.cfg.Restore.AcceptLoss
	return origin, err
}

// checkTopicDefaults returns an error if the backed-up cluster was started with a topic default that this node lacks.
// For example, without its log.retention.ms=-1, the restored cluster would delete everything older than a week.
func checkTopicDefaults(backedUp, own map[string]string) error {
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(backedUp)) {
		key, known := metadata.LookupTopicKey(name)
		_, isSet := own[name]
		if known && !isSet && backedUp[name] != key.Default && len(key.Synonyms) > 0 {
			missing = append(missing, fmt.Sprintf("--set %s=%s", key.Synonyms[0].Name, backedUp[name]))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: the cluster was started with topic defaults that this node lacks, so topics could lose records: add %s, or set other values on purpose",
		ErrConfig, strings.Join(missing, " "))
}

// seedQuorum writes the first checkpoint of a restored cluster, if this new node is one of its first voters.
func (b *Broker) seedQuorum(ctx context.Context, formed *quorum.Outcome) error {
	_, err := b.disk.Stat(path.Join(b.cfg.quorumDir(), quorum.EndFile))
	if formed.Origin == nil || !errors.Is(err, fs.ErrNotExist) { // an installed seed has that file
		return nil
	}
	if b.restoreFrom.bucket == nil {
		return errNeedsRestore
	}
	var origin recovery.Origin
	if err := json.Unmarshal(formed.Origin, &origin); err != nil {
		return b.restoreError(err)
	}
	store := b.restoreFrom.store(ctx)
	point, err := backup.ReopenPoint(store, origin.Generation.Restore)
	if err != nil {
		return b.restoreError(err)
	}
	seed, err := origin.Seed(point.Image, formed)
	if err != nil {
		return b.restoreError(err)
	}
	if b.takesOver {
		if err := point.In(b.backupTo.store(ctx)).TakeOver(formed.Cluster); err != nil {
			return b.restoreError(fmt.Errorf("take the backup over: %w", err))
		}
	}
	return seed.Install(b.disk, b.cfg.quorumDir())
}

var errNeedsRestore = fmt.Errorf("%w: the cluster is being restored from a backup: start this node with the same --restore (restore.url) as the others", ErrConfig)

// restoreReplicas downloads this broker's replicas, if the cluster is waiting for that.
func (b *Broker) restoreReplicas(ctx context.Context) error {
	formed := b.membership.Outcome()
	foundedEmptyCluster := formed.Voters != nil && formed.Origin == nil
	hasRegistered := b.book.Page().BrokerEpoch != nil
	mayAwaitRestore := slices.Contains(b.cfg.Roles, BrokerRole) && !foundedEmptyCluster && !hasRegistered
	if b.restoreFrom.bucket == nil && !mayAwaitRestore {
		return nil
	}
	if err := b.awaitTask(ctx, b.node.CatchUp); err != nil {
		return err
	}
	restored := b.node.Log.Published().Generation().Restore
	if err := b.checkRestored(restored); err != nil {
		return err
	}
	if hasRegistered {
		return b.checkRepeatedRestore(ctx, restored)
	}
	if !b.node.AwaitsRestore() {
		return nil
	}
	if b.restoreFrom.bucket == nil {
		return errNeedsRestore
	}
	logger := b.logger.With().Str("backup", b.restoreFrom.url).Time("instant", time.UnixMilli(restored.Time)).Logger()
	logger.Info().Msg("restoring this broker's partitions")
	began := time.Now()
	logged := began
	defer b.restoring.Store(nil)
	// A cluster's brokers all use the value that it was formed with, or replicas could start at different offsets.
	accepted := b.cfg.Restore.AcceptLoss
	if b.cfg.clustered() {
		accepted = restored.Loss
	}
	loss, err := b.node.RestoreReplicas(b.restoreFrom.store(ctx), accepted, func(done, total int64) {
		progress := &restoreProgress{done: done, total: total}
		b.restoring.Store(progress)
		if now := time.Now(); now.Sub(logged) >= restoreLogInterval {
			logged = now
			logger.Info().Msg(progress.String())
		}
	})
	if refused, ok := errors.AsType[*backup.LossError](err); ok {
		return b.restoreError(fmt.Errorf("%w\n%s", err, b.adviceOnLoss(refused.ID(), accepted)))
	}
	if err != nil {
		return b.restoreError(fmt.Errorf("%w. Once that is corrected, start this node again, and it will continue. "+
			"To restore another time instead, give all nodes empty data directories", err))
	}
	for _, lost := range loss.Ranges {
		logger.Warn().Stringer("lost", lost).Msg("records are lost, because the backup is damaged and the loss was accepted")
	}
	logger.Info().Stringer("took", time.Since(began).Round(time.Millisecond)).Msg("restored this broker's partitions")
	return nil
}

// adviceOnLoss says how to continue if a restore has found another loss than the accepted one. Either ID may be empty.
func (b *Broker) adviceOnLoss(found, accepted string) string {
	restart := "start this node again"
	if b.cfg.clustered() {
		restart = "give all nodes empty data directories, and start each of them"
	}
	if found == "" {
		return fmt.Sprintf("To restore everything, %s without --restore-accept-loss (restore.accept.loss)", restart)
	}
	advice := fmt.Sprintf("If you have copies of the objects, put them back, and start this node again. "+
		"Otherwise, to accept exactly this loss, %s with --restore-accept-loss %s (restore.accept.loss). "+
		"Apps will refuse a changelog or an events topic that has lost records. See docs/operations/backup.md", restart, found)
	if accepted != "" {
		return fmt.Sprintf("This is not the loss that was accepted as %s. %s", accepted, advice)
	}
	return advice
}

const existingDataAdvice = "A restore never overwrites data. To keep this cluster, leave out --restore and --restore-time. " +
	"To restore, give all nodes other, empty data directories and the same --restore"

// checkRepeatedRestore handles a broker that is started with --restore although it has finished its restore before.
//
// That is usually a restart with an unchanged command, which must work. But it may also be next week's rehearsal in last
// week's directory, which must not appear to succeed. So a cluster without a backup of its own is refused if the same
// request would now restore something else.
func (b *Broker) checkRepeatedRestore(ctx context.Context, restored metadata.Restore) error {
	instant := time.UnixMilli(restored.Time).UTC().Format(time.RFC3339)
	if b.backupTo.bucket == nil && b.restoreWouldDiffer(ctx, restored) {
		return invalid("restore.url", b.restoreFrom.url, fmt.Sprintf("data directory %s belongs to a cluster that was already restored to %s, "+
			"but the backup now has another instant. %s", b.cfg.DataDir, instant, existingDataAdvice))
	}
	b.logger.Warn().Str("instant", instant).Msg("nothing is restored, because this cluster has been restored before. You can remove --restore")
	return nil
}

// restoreWouldDiffer reports whether the settings are known to select another point than the one that was restored.
func (b *Broker) restoreWouldDiffer(ctx context.Context, restored metadata.Restore) bool {
	ctx, cancel := context.WithTimeout(ctx, bucketPatience)
	defer cancel()
	catalog, err := backup.OpenCatalog(b.restoreFrom.store(ctx))
	if err != nil {
		return false
	}
	point, err := catalog.At(b.cfg.Restore.time())
	return err == nil && point.Time.UnixMilli() != restored.Time
}

// checkRestored returns an error if the operator asks for a restore, but the cluster has other data.
func (b *Broker) checkRestored(restored metadata.Restore) error {
	requested := b.cfg.Restore.time()
	switch {
	case b.restoreFrom.bucket == nil:
		return nil
	case restored == metadata.Restore{}:
		return invalid("restore.url", b.restoreFrom.url, fmt.Sprintf("data directory %s belongs to cluster %s, which wasn't restored. %s", b.cfg.DataDir, b.ClusterID(), existingDataAdvice))
	case !requested.IsZero() && requested.UnixMilli() != restored.Requested:
		return invalid("restore.time", b.cfg.Restore.Time, fmt.Sprintf("data directory %s belongs to a cluster that was already restored to %s. %s",
			b.cfg.DataDir, time.UnixMilli(restored.Time).UTC().Format(time.RFC3339), existingDataAdvice))
	}
	return nil
}

// restoreLogInterval is how often a restore logs its progress.
const restoreLogInterval = 5 * time.Second

// restoreProgress counts the bytes of this broker's replicas.
type restoreProgress struct{ done, total int64 }

func (p *restoreProgress) String() string {
	const mib = 1 << 20
	return fmt.Sprintf("restoring: %d%% (%d of %d MiB)", p.percent(), p.done/mib, p.total/mib)
}

func (p *restoreProgress) percent() int64 { return 100 * p.done / max(p.total, 1) }

// serve answers in place of the console, with a page that reloads itself. Nobody can log in yet, so the page reveals the
// size of the data only if the admin port is public.
func (p *restoreProgress) serve(w http.ResponseWriter, public bool) {
	text := fmt.Sprintf("restoring: %d%%", p.percent())
	if public {
		text = p.String()
	}
	w.Header().Set("Refresh", "2")
	http.Error(w, text+"\nThe console will open once this node has downloaded its partitions from the backup.", http.StatusServiceUnavailable)
}
