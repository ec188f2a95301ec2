package stream

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// PlanError is the error of [App.Run] if the plan would misread what earlier plans of the app have left
// in the cluster. Its text names each difference and what to do about it.
type PlanError struct{ differences []plan.Difference }

// Error implements error. Incompatible differences come first.
func (e *PlanError) Error() string {
	var b strings.Builder
	b.WriteString("the topology would misread what the app has left in the cluster, so the start is refused. " +
		"Follow the advice below, or set Config.AcceptIncompatiblePlan to start anyway:")
	for _, incompatible := range []bool{true, false} {
		for _, d := range e.differences {
			if (d.Class == plan.Incompatible) == incompatible {
				b.WriteString("\n\t" + d.String())
			}
		}
	}
	return b.String()
}

// PlanComparison is the difference between a plan and the plan of the last run. As JSON it has all details.
type PlanComparison struct{ compared *plan.Comparison }

// ComparePlan compares a plan with the plan that the app of cfg ran last, as a start would do it. It
// changes nothing. The topics that the plan reads and writes must exist.
func ComparePlan(ctx context.Context, p *plan.Plan, cfg Config) (*PlanComparison, error) {
	cfg.Metrics = nil
	a, err := New(p, cfg)
	if err != nil {
		return nil, err
	}
	if a.client, err = newClient(cfg); err != nil {
		return nil, err
	}
	defer a.client.Close()
	var running *plan.Manifest
	if err = a.client.Ping(ctx); err == nil {
		_, err = a.layOut(ctx)
	}
	if err == nil {
		running, err = plantopic.ReadManifest(ctx, a.client, cfg.AppID)
	}
	if err != nil {
		return nil, fmt.Errorf("stream: app %q: %w", cfg.AppID, err)
	}
	return &PlanComparison{plan.NewComparison(running, a.manifest())}, nil
}

// Compatible reports whether the app would start with the plan.
func (c *PlanComparison) Compatible() bool { return c.compared.Class != plan.Incompatible }

// String describes the differences.
func (c *PlanComparison) String() string { return c.compared.String() }

// MarshalJSON implements json.Marshaler.
func (c *PlanComparison) MarshalJSON() ([]byte, error) { return json.Marshal(c.compared) }

// Export returns the plan that was compared, for `leat topology plan --file`.
func (c *PlanComparison) Export() ([]byte, error) { return c.compared.Program.Encode() }

func (a *App) manifest() *plan.Manifest {
	return a.plan.Manifest(a.cfg.AppID, a.layout.Load().Partitions)
}

// maxPlanTries bounds how often a start compares its plan again because another process has written
// one in the meantime.
const maxPlanTries = 20

// settlePlan compares the plan with the one that the app ran last, refuses to start if it would misread
// something, and writes it to the plan topic unless it is the same. topicExists reports whether there
// is a plan topic.
//
// The order in the topic decides between programs that start at the same time: each looks at what
// came before its own manifest, and compares again if it had not known that.
func (a *App) settlePlan(ctx context.Context, topicExists bool) error {
	var found [][]byte // manifests, the oldest first
	var end int64
	var err error
	if topicExists {
		if found, end, err = plantopic.Values(ctx, a.client, a.cfg.AppID, a.cfg.AppID, 0); err != nil {
			return err
		}
	} else if !a.manifest().Durable() {
		return nil
	} else if err := a.createInternal(ctx, []client.NewTopic{a.planTopic()}); err != nil {
		return err
	}
	write := func(manifest []byte) error {
		return plantopic.Write(ctx, a.client, a.cfg.AppID, a.cfg.AppID, manifest, a.cfg.Clock.Now())
	}
	written := false
	for range maxPlanTries {
		var latest []byte
		if len(found) > 0 {
			latest = found[len(found)-1]
		}
		mine, err := a.judge(ctx, found)
		if err != nil {
			if written { // the other program was first, so its manifest has to be the last one
				err = errors.Join(err, write(latest))
			}
			return err
		}
		if bytes.Equal(mine, latest) {
			return nil
		}
		if err := write(mine); err != nil {
			return err
		}
		written = true
		since, newEnd, err := plantopic.Values(ctx, a.client, a.cfg.AppID, a.cfg.AppID, end)
		if err != nil {
			return err
		}
		before := 0
		for before < len(since) && !bytes.Equal(since[before], mine) {
			before++
		}
		if before == 0 {
			return nil
		}
		found, end = since[:before], newEnd
	}
	return fmt.Errorf("the plan of the app was replaced %d times during the start, because other programs start with this AppID: start one of them first", maxPlanTries)
}

// judge compares the plan with the latest manifest found. It returns the manifest to write, which has
// the same bytes if nothing differs.
func (a *App) judge(ctx context.Context, found [][]byte) ([]byte, error) {
	mine := a.manifest()
	if err := a.noteSources(ctx, mine); err != nil {
		return nil, err
	}
	old, err := plantopic.Latest(found)
	if err != nil {
		if !a.cfg.AcceptIncompatiblePlan {
			return nil, fmt.Errorf("the plan in topic %q: %w: set Config.AcceptIncompatiblePlan to start anyway", a.planTopic().Name, err)
		}
		a.log.Warn().Err(err).Msg("starting without a comparison: the plan that the app ran last cannot be read")
	}
	if old == nil {
		return mine.Encode()
	}
	if old.Resetting {
		return nil, fmt.Errorf("a reset of the app is not complete: run `leat app reset %s` again before you start the app", a.cfg.AppID)
	}
	a.ids.ranWith(old)
	differences := plan.Compare(old, mine)
	if len(differences) > 0 { // topics that were deleted on purpose cannot be misread
		exists, err := a.existing(ctx, old, differences)
		if err != nil {
			return nil, err
		}
		old.Forget(exists)
		differences = plan.Compare(old, mine)
	}
	for _, d := range differences {
		log := a.log.Info()
		if d.Class == plan.Orphaned || d.Class == plan.Incompatible {
			log = a.log.Warn()
		}
		log.Str("class", string(d.Class)).Str("operator", d.Operator).Strs("topics", d.Topics).Str("do", d.Do).
			Msg("the plan has changed: " + d.What)
	}
	if plan.ClassOf(differences) == plan.Incompatible && !a.cfg.AcceptIncompatiblePlan {
		return nil, &PlanError{differences}
	}
	mine.Succeed(old)
	return mine.Encode()
}

// existing returns a function that reports whether a topic of the app exists. A broker may not know yet
// about a new topic. If the absence of a topic would turn a refusal into a start, existing makes
// sure by trying to create the topic.
func (a *App) existing(ctx context.Context, old *plan.Manifest, differences []plan.Difference) (func(string) bool, error) {
	names := old.OwnTopics()
	if len(names) == 0 {
		return func(string) bool { return false }, nil
	}
	topics, err := a.client.Topics(ctx, names...)
	if err != nil {
		return nil, err
	}
	there := make(map[string]bool, len(topics))
	for name := range topics {
		there[name] = true
	}
	doubtful := make(map[string]bool)
	for _, d := range differences {
		for _, name := range d.Topics {
			doubtful[name] = doubtful[name] || d.Class == plan.Incompatible && !there[name]
		}
	}
	for _, t := range a.internalTopics() {
		if !doubtful[t.Name] {
			continue
		}
		switch err := plantopic.Create(ctx, a.client, t); {
		case errors.Is(err, client.ErrTopicExists):
			there[t.Name] = true
		case err != nil:
			return nil, err
		}
	}
	return func(topic string) bool { return there[topic] }, nil
}
