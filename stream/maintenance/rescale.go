package maintenance

import (
	"context"
	"errors"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// rescale spreads a stopped app over more partitions. If the app owns the cluster, it owns the input topics, so rescale
// expands them too. If the app is running, rescale leaves the work to [stream.Config.Rescale].
func (j *job) rescale(ctx context.Context, partitions int32) error {
	config := *j.config
	if config.Logger.GetLevel() > j.log.GetLevel() {
		config.Logger = j.log // show the progress even if the app logs only problems
	}
	report, err := admin.Rescale(ctx, j.built, config, admin.RescaleOptions{Partitions: partitions, AddToInputs: j.flags.OwnsCluster})
	hasOtherProcess := errors.Is(err, client.ErrGroupNotEmpty) || errors.Is(err, transition.ErrConflict)
	if hasOtherProcess && !j.flags.OwnsCluster {
		j.config.Rescale = partitions
		return nil
	}
	if errors.Is(err, stream.ErrNoApp) {
		j.log.Info().Msg("there is no state to rescale: the app will run one task per input partition")
		j.config.Rescale = partitions
		return nil
	}
	if err != nil {
		return err
	}
	j.warn(report.Warnings)
	if len(report.Topics) == 0 {
		j.log.Info().Int32("partitions", partitions).Msg("there is nothing to rescale")
	} else {
		j.log.Info().Int32("partitions", partitions).Strs("topics", report.Topics).Msg("rescaled: the app continues where it was")
	}
	return nil
}
