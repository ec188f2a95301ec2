package maintenance

import (
	"context"
	"strings"

	"github.com/leatlog/leat/stream/admin"
)

// restartSources takes names that are separated by commas.
func (j *job) restartSources(ctx context.Context, names string) error {
	for name := range strings.SplitSeq(names, ",") {
		if err := admin.RestartSource(ctx, *j.config, name); err != nil {
			return err
		}
		j.log.Info().Str("source", name).Msg("the source has forgotten its position, and will read its input from the beginning at the next start; " +
			"a table emits only its differences, but a stream repeats its records")
	}
	return nil
}
