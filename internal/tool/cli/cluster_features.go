package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// clusterFeatures returns `leat cluster features`, which manages feature levels (KIP-584).
func clusterFeatures(c *command.Connection) *cobra.Command {
	cmd := &cobra.Command{Use: "features", Short: "Show and change the cluster's feature levels, such as metadata.version"}
	cmd.AddCommand(&cobra.Command{
		Use:   "describe",
		Short: "Show the level of each feature, and the levels that the brokers support",
		Args:  cobra.NoArgs,
		RunE: c.Connected(func(ctx context.Context, s *command.Session, _ []string) error {
			list, err := readFeatures(ctx, s)
			if err != nil {
				return err
			}
			return s.PrintTable(list, []any{"FEATURE", "LEVEL", "LOWEST", "HIGHEST"}, func(f feature) []any {
				return []any{f.Name, f.Level, f.Lowest, f.Highest}
			})
		}),
	}, &cobra.Command{
		Use:   "set FEATURE=LEVEL...",
		Short: "Change feature levels",
		Long: `Change feature levels. Raise a level only after you have upgraded every node. Lower it before you
downgrade to an older release.`,
		Args: cobra.MinimumNArgs(1),
		RunE: c.Connected(func(ctx context.Context, s *command.Session, args []string) error { return setFeatures(ctx, s, args) }),
	})
	return cmd
}

// feature is a feature in JSON output.
type feature struct {
	Name    string `json:"name"`
	Level   int16  `json:"level"` // 0 if the feature is disabled
	Lowest  int16  `json:"lowest"`
	Highest int16  `json:"highest"`
}

// readFeatures returns the features that the most up-to-date broker reports.
func readFeatures(ctx context.Context, s *command.Session) ([]feature, error) {
	brokers, err := client.Admin(s.Client).ApiVersions(ctx)
	if err != nil {
		return nil, err
	}
	var latest *kmsg.ApiVersionsResponse
	for _, b := range brokers {
		if b.Err != nil {
			err = errors.Join(err, b.Err)
		} else if latest == nil || b.Raw().FinalizedFeaturesEpoch > latest.FinalizedFeaturesEpoch {
			latest = b.Raw()
		}
	}
	if latest == nil {
		return nil, fmt.Errorf("ask for features: %w", err)
	}
	list := []feature{}
	for _, f := range latest.SupportedFeatures {
		x := feature{Name: f.Name, Lowest: f.MinVersion, Highest: f.MaxVersion}
		for _, agreed := range latest.FinalizedFeatures {
			if agreed.Name == f.Name {
				x.Level = agreed.MaxVersionLevel
			}
		}
		list = append(list, x)
	}
	slices.SortFunc(list, func(a, b feature) int { return cmp.Compare(a.Name, b.Name) })
	return list, nil
}

func setFeatures(ctx context.Context, s *command.Session, args []string) error {
	list, err := readFeatures(ctx, s)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrUpdateFeaturesRequest()
	request.TimeoutMillis = int32(s.Timeout.Milliseconds())
	for _, arg := range args {
		name, text, _ := strings.Cut(arg, "=")
		level, err := strconv.ParseInt(text, 10, 16)
		if err != nil || level < 0 {
			return fmt.Errorf("invalid argument %.100q: use FEATURE=LEVEL, such as metadata.version=27", arg)
		}
		n := slices.IndexFunc(list, func(x feature) bool { return x.Name == name })
		if n < 0 {
			return fmt.Errorf("unknown feature %.100q: `leat cluster features describe` shows all features", name)
		}
		update := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
		update.Feature = name
		update.MaxVersionLevel = int16(level)
		update.UpgradeType = 1 // upgrade
		if int16(level) < list[n].Level {
			update.UpgradeType = 2 // downgrade that loses no data
		}
		request.FeatureUpdates = append(request.FeatureUpdates, update)
	}
	response, err := request.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	err = inspect.AnswerError("set features", response.ErrorCode, response.ErrorMessage)
	for _, r := range response.Results {
		err = errors.Join(err, inspect.AnswerError("set "+r.Feature, r.ErrorCode, r.ErrorMessage))
	}
	if err != nil {
		return err
	}
	return s.Report(map[string][]string{"set": args}, "the cluster now uses %s", strings.Join(args, ", "))
}
