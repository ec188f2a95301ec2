package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// checkHistory returns an error unless the app's state is consistent with its committed offsets.
func (m *Manager) checkHistory(ctx context.Context) error {
	if err := plantopic.CheckHistory(ctx, m.client, m.Manifest()); err != nil {
		return err
	}
	return m.checkSetByOthers(ctx)
}

// checkSetByOthers returns an error if another program, such as kafka-consumer-groups.sh, has replaced any offset of an
// input that feeds a store. Setting offsets is allowed while the stores are still empty.
func (m *Manager) checkSetByOthers(ctx context.Context) error {
	if m.cfg.AcceptLostRecords {
		return nil
	}
	if err := m.checkKeptInputs(ctx); err != nil {
		return err
	}
	mine := m.Manifest()
	feeds := mine.StateByInput(nil)
	if len(feeds) == 0 {
		return nil
	}
	committed, err := plantopic.ReadOffsets(ctx, m.client, m.app)
	if err != nil {
		return err
	}
	for _, topic := range slices.Sorted(maps.Keys(feeds)) {
		if !committed.HasForeign(topic) {
			continue
		}
		replaced, err := m.offsetReplaced(ctx, topic, recomputableChangelogs(mine, feeds[topic]))
		if err != nil {
			return err
		}
		if replaced {
			return &report.HistoryError{
				What: fmt.Sprintf("another program has set the offsets of topic %s, which feeds the state of %q, "+
					"so records could count twice or not at all", topic, feeds[topic]),
				Do: fmt.Sprintf("start the app over with `leat app reset %s`; to continue there with the present state, start once with "+
					"--accept-lost-records (Config.AcceptLostRecords)", m.app),
			}
		}
	}
	return nil
}

// recomputableChangelogs returns the changelogs of some operators' stores, except for Permanent ones.
func recomputableChangelogs(m *deploy.Manifest, operators []string) (changelogs []string) {
	owners := slices.Clone(operators)
	for _, o := range m.Operators {
		if o.Store == "" && slices.Contains(operators, o.Name) {
			owners = append(owners, o.Inputs...) // a processor's stores are among its inputs
		}
	}
	for _, s := range m.Stores {
		if s.Changelog != "" && !s.Permanent && slices.Contains(owners, s.Operator) {
			changelogs = append(changelogs, s.Changelog)
		}
	}
	return changelogs
}

// checkKeptInputs returns an error if another program has set an offset in the input of a Permanent store. A reset can't
// repair that, because it keeps both the store and the offset.
func (m *Manager) checkKeptInputs(ctx context.Context) error {
	mine := m.Manifest()
	for _, input := range mine.Topics {
		if input.Role != "source" {
			continue
		}
		var names, changelogs []string
		for _, s := range mine.StoresOfKeptInput(input.Topic) {
			if s.Changelog != "" {
				names = append(names, s.Name)
				changelogs = append(changelogs, s.Changelog)
			}
		}
		replaced, err := m.offsetReplaced(ctx, input.Topic, changelogs)
		if err != nil {
			return err
		}
		if replaced {
			return &report.HistoryError{
				What: fmt.Sprintf("another program has set the offsets of topic %s, which feeds the stores %q, "+
					"and a reset can't recompute a Permanent store", input.Topic, names),
				Do: "if you know their previous values, set the offsets back with the program that changed them; " +
					"then start once with --accept-lost-records " +
					"(Config.AcceptLostRecords); the stores keep their contents, so an earlier offset will count records twice, " +
					"and a later one will skip records",
			}
		}
	}
	return nil
}

// offsetReplaced reports whether another program has set one of a topic's offsets while the given changelogs already
// held state.
func (m *Manager) offsetReplaced(ctx context.Context, topic string, changelogs []string) (bool, error) {
	if len(changelogs) == 0 {
		return false, nil
	}
	committed, err := plantopic.ReadOffsets(ctx, m.client, m.app)
	if err != nil || !committed.HasForeign(topic) {
		return false, err
	}
	written, err := plantopic.FirstWritten(ctx, m.client, m.app, changelogs, nil)
	if err != nil || written == "" {
		return false, err
	}
	// Other programs can only set the offsets of a stopped app. So a running process has passed this check with the same
	// offsets, and some of its tasks just haven't committed yet.
	group, err := m.client.DescribeGroup(ctx, m.app)
	if err != nil {
		return false, err
	}
	running := len(group.Members) > 0 && strings.HasPrefix(group.Protocol, assign.Protocol)
	return !running, nil
}

// checkMark returns an error if the app has been moved away, or a restore has begun, since the process started.
func (m *Manager) checkMark(ctx context.Context) error {
	h, err := plantopic.ReadHistory(ctx, m.client, m.app)
	if err != nil {
		return err
	}
	if !m.IsSettled() {
		m.restore = h.Mark.Restore
	}
	return h.Mark.Refusal(m.app)
}

// compareHistory adds a refusal to compared if no program could safely resume from the app's state and offsets.
func (m *Manager) compareHistory(ctx context.Context, compared *deploy.Comparison) error {
	if err := plantopic.CompareHistory(ctx, m.client, compared); err != nil || compared.Running == nil || compared.Refusal != "" {
		return err
	}
	m.ids.ranWith(compared.Running)
	m.settled.Store(&settled{endsAtRecreation: compared.Running.EndsAtRecreation})
	err := m.checkSetByOthers(ctx)
	if err == nil {
		err = m.checkOffsets(ctx)
	}
	if _, refused := errors.AsType[*report.HistoryError](err); refused || errors.Is(err, ErrOffsetsForgotten) {
		compared.Refuse(err.Error())
		return nil
	}
	return err
}

// inputTries is how many times a task checks before it concludes that an input has lost records. A broker that has
// just lost a partition's leadership can report a stale end offset.
const inputTries = 5

// continueInput checks the position of a task in an input topic, and notes it for [Manager.Provenance].
func (m *Manager) continueInput(ctx context.Context, p client.Partition, at worker.Position, foreign bool) (worker.Position, error) {
	from := at.Checkpoint.Provenance
	for try := 1; at.Committed; try++ {
		done := m.admit(ctx)
		lost, err := plantopic.CheckInput(ctx, m.client, p, checkpoint.Commit{Offset: at.Offset, Checkpoint: at.Checkpoint})
		done()
		if err != nil && !errors.Is(err, client.ErrUnknownTopic) { // a deleted topic isn't fatal: the task will wait for it to be recreated
			return at, err
		}
		if lost == nil {
			break
		}
		if try < inputTries && pause.For(ctx, 100*time.Millisecond<<try) {
			continue
		}
		if !m.cfg.AcceptLostRecords || ctx.Err() != nil {
			return at, errors.Join(ctx.Err(), plantopic.RefuseInput(m.Manifest(), lost))
		}
		m.monitor.Lost(p, lost.From, lost.To)
		// Mark the position as uncommitted, so that the task will commit it even without new records.
		at.Offset = lost.To
		at.Committed = false
		from.Last = checkpoint.Witness{}
	}
	if at.Committed && from.At > 0 {
		m.checkDeletions(ctx, p, at.Offset, time.Unix(from.At, 0))
	}
	at.Committed = at.Committed && !foreign // make the task overwrite an offset that another program set
	m.inputs.mu.Lock()
	defer m.inputs.mu.Unlock()
	if m.inputs.of == nil {
		m.inputs.of = map[client.Partition]*input{}
	}
	m.inputs.of[p] = &input{provenance: from}
	return at, nil
}

// inputs holds fingerprints of recently fetched input records. Each commit stores one, so that a later start can
// verify that the offset still refers to the same data.
type inputs struct {
	mu sync.Mutex
	of map[client.Partition]*input
}

// input holds the provenance of a partition's last commit, and fingerprints of some records fetched since then, in
// offset order.
type input struct {
	provenance checkpoint.Provenance
	fetched    []checkpoint.Witness
}

// Fetched fingerprints the first and last of the records that a task is about to process. See [inputs].
func (m *Manager) Fetched(p client.Partition, records []plan.Record) {
	if len(records) == 0 || m.Internal(p.Topic) {
		return
	}
	const most = 64
	seen := [...]checkpoint.Witness{checkpoint.WitnessOf(&records[0]), checkpoint.WitnessOf(&records[len(records)-1])}
	m.inputs.mu.Lock()
	defer m.inputs.mu.Unlock()
	if in := m.inputs.of[p]; in != nil {
		again, _ := slices.BinarySearchFunc(in.fetched, seen[0].Offset, func(w checkpoint.Witness, offset int64) int { return int(w.Offset - offset) })
		in.fetched = append(in.fetched[:min(again, most)], seen[:]...)
	}
}

// Provenance implements worker.Config.Provenance.
func (m *Manager) Provenance(p client.Partition, offset int64) checkpoint.Provenance {
	m.inputs.mu.Lock()
	defer m.inputs.mu.Unlock()
	var from checkpoint.Provenance
	if in := m.inputs.of[p]; in != nil {
		n := 0
		for ; n < len(in.fetched) && in.fetched[n].Offset < offset; n++ {
			in.provenance.Last = in.fetched[n]
		}
		in.fetched = slices.Delete(in.fetched, 0, n)
		from = in.provenance
		from.Offset = &offset
		from.At = m.cfg.Now().Unix()
	}
	from.Cluster = checkpoint.SumOf(m.ids.cluster)
	return from
}

// Holds implements worker.Config.Holds.
func (m *Manager) Holds(ctx context.Context, p client.Partition, r state.RecordID) (bool, error) {
	defer m.admit(ctx)()
	found, err := m.client.CommittedFingerprintAt(ctx, p, r.Offset)
	return found == r.Fingerprint, err
}
