package program

import (
	"context"
	"errors"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

// rescale spreads a stopped app over more partitions. On an embedded broker, the program owns the input topics, so it
// expands them too. If the app is running, rescale leaves the work to [stream.Config.Rescale].
func (r *Running) rescale(ctx context.Context, built *topology.Plan, partitions int32, ownBroker bool) error {
	config := r.Config
	if config.Logger.GetLevel() > r.log.GetLevel() {
		config.Logger = r.log // show progress even on a terminal, where the app logs only problems
	}
	report, err := admin.Rescale(ctx, built, config, admin.RescaleOptions{Partitions: partitions, AddToInputs: ownBroker})
	hasOtherProcess := errors.Is(err, client.ErrGroupNotEmpty) || errors.Is(err, transition.ErrConflict)
	if hasOtherProcess && !ownBroker {
		r.Config.Rescale = partitions
		return nil
	}
	if errors.Is(err, stream.ErrNoApp) {
		r.log.Info().Msg("there is no state to rescale: the app will run one task per input partition")
		r.Config.Rescale = partitions
		return nil
	}
	if err != nil {
		return err
	}
	r.warn(report.Warnings)
	if len(report.Topics) == 0 {
		r.log.Info().Int32("partitions", partitions).Msg("there is nothing to rescale")
	} else {
		r.log.Info().Int32("partitions", partitions).Strs("topics", report.Topics).Msg("rescaled: the app continues where it was")
	}
	return nil
}
