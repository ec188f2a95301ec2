package savepoint

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// planCorrections records in an app's present manifest which keyed outputs it will correct after the restore.
func (r *restore) planCorrections(ctx context.Context, a *app) error {
	now := r.present[a.ID]
	if r.report.Moved || now.Manifest == nil || now.isGivenUp() { // any corrections are already recorded
		return nil
	}
	saved, err := offline.KeyedOutputs(ctx, r.Client, a.plan(), r.found)
	if err != nil {
		return err
	}
	current, err := offline.KeyedOutputs(ctx, r.Client, now.manifest, r.found)
	if err != nil {
		return err
	}
	var outputs []deploy.KeyedOutput
	var refusals []error
	for _, o := range slices.Concat(saved, current) {
		isRewound := now.hasAdvanced && !slices.ContainsFunc(o.Inputs, func(topic string) bool { return r.kept[topic] })
		atSave := slices.IndexFunc(outputs, func(other deploy.KeyedOutput) bool { return other.Place == o.Place })
		if atSave >= 0 && o.LosesRows && outputs[atSave].Partitions != o.Partitions {
			r.warn("%s will keep its outdated rows, because its table has been rescaled since the save", o.Name)
		}
		if !isRewound || atSave >= 0 {
			continue
		}
		outputs = append(outputs, o)
		lost := slices.IndexFunc(o.Inputs, func(topic string) bool { return r.lowersRows(now.manifest, o, topic) })
		if lost >= 0 && r.AcceptLostRecords {
			r.warn("%s", offline.LastCopy(o.Name, o.Inputs[lost]))
		} else if lost >= 0 {
			refusals = append(refusals, errors.New(offline.LastCopy(o.Name, o.Inputs[lost])))
		}
	}
	corrected := offline.LosingRows(outputs)
	if len(corrected) > 0 {
		r.warn("%s", offline.DeletesRows(corrected))
	}
	if names := deploy.UncorrectableOutputs(now.manifest, r.kept.outputs(now.manifest), corrected); len(names) > 0 && now.hasAdvanced {
		r.warn("%s", offline.KeepsRows(names))
	}
	ids := map[string][16]byte{}
	for name, t := range r.found {
		if !r.kept[name] {
			ids[name] = t.ID
		}
	}
	deploy.Rewind(now.manifest, outputs, now.decoded.ByTopic(), ids)
	now.lasting = now.manifest.LastingFormats()
	now.encoded, err = now.manifest.Encode()
	return errors.Join(append(refusals, err)...)
}

// lowersRows reports whether the records that an input has lost will be missing from an output's corrected rows. If they have
// expired, the tasks know which windows they belonged to, and leave those alone.
func (r *restore) lowersRows(m *manifest.Manifest, o deploy.KeyedOutput, input string) bool {
	gaps := deploy.Gaps(m, map[string]deploy.Loss{input: {Beginning: true}})
	keepsWindows := o.HasWindows && slices.Contains(r.expired, input) && !slices.ContainsFunc(gaps, func(gap deploy.Gap) bool { return gap.Operator == o.Operator })
	return slices.Contains(r.incomplete, input) && !keepsWindows
}

// checkOpenWindows names the open windows that an app will leave out after the restore. It returns them as an error if the user
// has yet to accept the loss of their records.
func (r *restore) checkOpenWindows(ctx context.Context, a *app) error {
	starts, err := plantopic.ListOffsets(ctx, r.Client, r.expired, client.EarliestOffset)
	if err != nil {
		return err
	}
	commits := r.present[a.ID].decoded.ByTopic()
	losses := deploy.AbandonedWindows(a.plan(), commits.Truncations(starts, nil), commits)
	if len(losses) > 0 && !r.AcceptLostRecords {
		return errors.New(strings.Join(losses, "; "))
	}
	r.report.Warnings = append(r.report.Warnings, losses...)
	return nil
}

// callers names the operators that will repeat their calls.
func (r *restore) callers() (names []string) {
	for _, a := range r.apps {
		now := r.present[a.ID]
		program := a.plan()
		if !program.IsRecorded() { // the app was saved directly after a reset
			program = now.manifest
		}
		inputs := (&app{Manifest: program}).sources()
		if now.hasAdvanced {
			names = append(names, program.Callers(slices.DeleteFunc(inputs, func(topic string) bool { return r.kept[topic] }))...)
		}
	}
	return names
}
