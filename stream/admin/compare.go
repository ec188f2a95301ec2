package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/redrive"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/lifecycle/startup"
	"github.com/leatlog/leat/stream/internal/lifecycle/upstream"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/topology"
)

// PlanComparison describes how a plan differs from the deployed plan. Marshal it to JSON for the full details.
type PlanComparison struct {
	compared *deploy.Comparison
	// missingGrants describes the upstream apps that the app can't wait for.
	missingGrants []progress.MissingGrant
}

// ComparePlan compares p with the plan that the app last ran, using the same checks as a real startup. It changes
// nothing. The plan's input topics must exist. Missing output topics are listed in the result.
func ComparePlan(ctx context.Context, p *topology.Plan, cfg stream.Config) (*PlanComparison, error) {
	cfg.Metrics = nil
	if _, err := stream.New(p, cfg); err != nil { // validates the plan and the configuration
		return nil, err
	}
	physical := plan.Open(p).For(cfg.AppID).Using(cfg.SchemaRegistry)
	c, err := connect(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var compared *deploy.Comparison
	if err = c.Ping(ctx); err == nil {
		ctx, err = scope.Enter(ctx, c, cfg.AppID, namedBy(cfg, p, scope.ReadOutputs))
	}
	if err == nil {
		log := cfg.Logger.With().Str("app", cfg.AppID).Logger()
		ids := topics.NewIDs(c)
		set := topics.NewSet(topics.Config{App: cfg.AppID, Plan: redrive.WithSources(physical, cfg.AppID), Client: c, IDs: ids})
		compared, err = startup.NewChecker(startup.Config{
			App: cfg.AppID, Client: c, Log: log, Topics: set, IDs: ids, Lineages: catalog.NewLineages(c, set, ids, log), Now: time.Now,
			ReplicationFactor:  cmp.Or(cfg.ReplicationFactor, -1),
			AtLeastOnce:        cfg.Guarantee == stream.AtLeastOnce,
			CommitInterval:     cfg.CommitInterval,
			AcceptLostRecords:  cfg.AcceptLostRecords,
			AcceptDuplicatesIn: cfg.AcceptDuplicatesIn,
		}).Compare(ctx)
	}
	var writers upstream.Found
	if err == nil {
		writers, err = upstream.NewDirectory(c, &compared.Program.Description, progress.AwaitedInputs(physical, cfg.AppID)).Find(ctx)
	}
	if errors.Is(err, client.ErrNotAuthorized) {
		err = fmt.Errorf("%w: %s", err, manifest.GrantAdvice)
	}
	if err != nil {
		return nil, fmt.Errorf("stream: app %q: %w", cfg.AppID, err)
	}
	return &PlanComparison{compared, writers.Missing}, nil
}

// Compatible reports whether the app would start with the plan.
func (c *PlanComparison) Compatible() bool { return c.compared.Class != deploy.Incompatible }

// String describes the differences, and the permissions that the app lacks to wait for the apps that write its inputs.
func (c *PlanComparison) String() string {
	text := c.compared.String()
	for _, missing := range c.missingGrants {
		text += fmt.Sprintln("warning:", missing)
	}
	return text
}

// MarshalJSON implements json.Marshaler.
func (c *PlanComparison) MarshalJSON() ([]byte, error) {
	all := struct {
		*deploy.Comparison
		MissingGrants []string `json:"missing_grants,omitempty"`
	}{Comparison: c.compared}
	for _, missing := range c.missingGrants {
		all.MissingGrants = append(all.MissingGrants, missing.String())
	}
	return json.Marshal(all)
}

// Export returns the plan that was compared, for `leat topology plan --file`.
func (c *PlanComparison) Export() ([]byte, error) { return c.compared.Program.Encode() }
