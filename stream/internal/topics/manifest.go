package topics

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/report"
)

// Compare compares the plan with the one that the app ran last, as Prepare would. It changes nothing.
func (m *Manager) Compare(ctx context.Context) (*plan.Comparison, error) {
	if _, err := m.layOut(ctx); err != nil {
		return nil, m.explainLayout(ctx, err)
	}
	running, err := plantopic.ReadManifest(ctx, m.client, m.app)
	if err != nil {
		return nil, err
	}
	return plantopic.Compare(ctx, m.client, running, m.Manifest())
}

// Check returns an error if the topics that the plan reads and writes do not fit it. It changes nothing.
func (m *Manager) Check(ctx context.Context) error {
	_, err := m.layOut(ctx)
	return err
}

// Manifest describes the durable state of the app.
func (m *Manager) Manifest() *plan.Manifest {
	return m.plan.Manifest(m.app, m.Layout().Partitions)
}

// MigratedLater names a type of which the program that started last writes a later version than this one. It returns "" if there
// is none.
func (m *Manager) MigratedLater(ctx context.Context) (string, error) {
	mine := m.Manifest().TypeVersions()
	if len(mine) == 0 {
		return "", nil
	}
	latest, err := plantopic.ReadManifest(ctx, m.client, m.app)
	if err != nil || latest == nil {
		return "", err
	}
	for name, version := range latest.TypeVersions() {
		if own, stored := mine[name]; stored && own < version {
			return name, nil
		}
	}
	return "", nil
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
func (m *Manager) settlePlan(ctx context.Context, topicExists bool) error {
	var found [][]byte // manifests, the oldest first
	var end int64
	var err error
	if topicExists {
		if found, end, err = plantopic.Values(ctx, m.client, m.app, m.app, 0); err != nil {
			return err
		}
	} else if !m.Manifest().Durable() {
		return nil
	} else if err := m.createInternal(ctx, []client.NewTopic{m.planTopic()}); err != nil {
		return err
	}
	write := func(manifest []byte) error {
		return plantopic.Write(ctx, m.client, m.app, m.app, manifest, m.cfg.Now())
	}
	written := false
	for range maxPlanTries {
		var latest []byte
		if len(found) > 0 {
			latest = found[len(found)-1]
		}
		mine, err := m.judge(ctx, found)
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
		since, newEnd, err := plantopic.Values(ctx, m.client, m.app, m.app, end)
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
func (m *Manager) judge(ctx context.Context, found [][]byte) ([]byte, error) {
	mine := m.Manifest()
	if err := m.noteSources(ctx, mine); err != nil {
		return nil, err
	}
	old, err := plantopic.Latest(found)
	if err != nil {
		if !m.cfg.AcceptIncompatiblePlan {
			return nil, fmt.Errorf("the plan in topic %q: %w: set Config.AcceptIncompatiblePlan to start anyway", m.planTopic().Name, err)
		}
		m.log.Warn().Err(err).Msg("starting without a comparison: the plan that the app ran last cannot be read")
	}
	if old == nil {
		return mine.Encode()
	}
	if old.Resetting {
		return nil, fmt.Errorf("a reset of the app is not complete: run `leat app reset %s` again before you start the app", m.app)
	}
	if old.Rescaling != 0 {
		return nil, errRescaling(old)
	}
	m.ids.ranWith(old)
	differences := plan.Compare(old, mine)
	if len(differences) > 0 { // topics that were deleted on purpose cannot be misread
		exists, err := m.existing(ctx, old, differences)
		if err != nil {
			return nil, err
		}
		old.Forget(exists)
		differences = plan.Compare(old, mine)
	}
	if err := plantopic.FindLosses(ctx, m.client, old, differences); err != nil {
		return nil, err
	}
	for _, d := range differences {
		log := m.log.Info()
		if d.Class == plan.Orphaned || d.Class == plan.Incompatible {
			log = m.log.Warn()
		}
		log.Str("class", string(d.Class)).Str("operator", d.Operator).Strs("topics", d.Topics).Str("do", d.Do).
			Msg("the plan has changed: " + d.What)
	}
	if plan.ClassOf(differences) == plan.Incompatible && !m.cfg.AcceptIncompatiblePlan {
		return nil, refusal(differences)
	}
	mine.Succeed(old)
	if err := m.noteRecreation(ctx, old, mine); err != nil {
		return nil, err
	}
	m.endsAtRecreation = mine.EndsAtRecreation
	return mine.Encode()
}

// existing returns a function that reports whether a topic of the app exists. A broker may not know yet
// about a new topic. If the absence of a topic would turn a refusal into a start, existing makes
// sure by trying to create the topic.
func (m *Manager) existing(ctx context.Context, old *plan.Manifest, differences []plan.Difference) (func(string) bool, error) {
	names := old.OwnTopics()
	if len(names) == 0 {
		return func(string) bool { return false }, nil
	}
	topics, err := m.client.Topics(ctx, names...)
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
	for _, t := range m.internalTopics() {
		if !doubtful[t.Name] {
			continue
		}
		switch err := plantopic.Create(ctx, m.client, t); {
		case errors.Is(err, client.ErrTopicExists):
			there[t.Name] = true
		case err != nil:
			return nil, err
		}
	}
	return func(topic string) bool { return there[topic] }, nil
}

// refusal returns the error for a start with these differences.
func refusal(differences []plan.Difference) error {
	e := &report.PlanError{}
	for _, incompatible := range []bool{true, false} {
		for _, d := range differences {
			if (d.Class == plan.Incompatible) == incompatible {
				e.Differences = append(e.Differences, d.String())
			}
		}
	}
	return e
}
