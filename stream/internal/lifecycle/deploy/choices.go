package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Choice is one way to resolve a refusal.
type Choice struct {
	// If is a condition that only the user can judge, such as "the operator was renamed". It is "" if the choice always applies.
	If string `json:"if,omitempty"`
	// Goal says what the edits achieve, such as "keep the state".
	Goal string `json:"goal"`
	Cost Cost   `json:"cost"`
	// Undoes is set if the edits take back a part of the user's change. Such a choice comes last, whatever its cost.
	Undoes bool `json:"undoes,omitempty"`
	// Edits is empty if the first choices for the earlier refusals resolve this one too.
	Edits []Edit `json:"edits"`
}

// Cost says what a choice does to the app's data.
type Cost string

// The costs, from lowest to highest.
const (
	// KeepsData loses nothing: each store is kept, migrated or rebuilt exactly.
	KeepsData Cost = "keep"
	// RecomputesData replaces state or results with whatever the input gives now.
	RecomputesData Cost = "recompute"
	// LosesWindows gives up the results of some windows. Later windows are right again, whereas a total stays wrong forever.
	LosesWindows Cost = "lose windows"
	// LosesSomeData gives up the effects of some records, or lets another app count them twice.
	LosesSomeData Cost = "lose some"
	// LosesAllData gives up a whole store.
	LosesAllData Cost = "lose all"
)

var costs = []Cost{KeepsData, RecomputesData, LosesWindows, LosesSomeData, LosesAllData}

// rank is lower for the better of two choices.
func (c Choice) rank() int {
	if c.Undoes {
		return len(costs)
	}
	return slices.Index(costs, c.Cost)
}

// compareChoices puts the choice first that keeps more data, or else the one with fewer edits.
func compareChoices(a, b Choice) int { return cmp.Or(a.rank()-b.rank(), len(a.Edits)-len(b.Edits)) }

// Edit is one step in a [Choice]: a change to the program, or a command.
type Edit struct {
	Kind EditKind `json:"kind"`
	// Operator is the operator to change. For [AddDropped] and [AddFormerly], it is the name in the deployed program.
	Operator string `json:"operator,omitempty"`
	// Version is the number in the option.
	Version int `json:"version,omitempty"`
	// Command is a command line, or the flags with which to run the program.
	Command string `json:"command,omitempty"`
	// Text is the instruction for the user. Note adds a detail, such as how many records the edit discards.
	Text string `json:"text"`
	Note string `json:"note,omitempty"`
	// Cause is set if the edit resolves a further refusal, which the earlier edits would lead to.
	Cause string `json:"cause,omitempty"`
}

// EditKind says what an edit does.
type EditKind string

// The kinds of edits. Except for the last two, [instructions] describes them.
const (
	AddMigration    EditKind = "Migrate"
	SetVersion      EditKind = "Version"
	AddFromRetained EditKind = "FromRetained"
	AddFromNow      EditKind = "FromNow"
	AddDropped      EditKind = "Dropped"
	AddFormerly     EditKind = "Formerly"
	RemoveHistory   EditKind = "remove WithHistory"
	ReplaceOutput   EditKind = "new output"
	RunCommand      EditKind = "command"
	// ByHand is a change to the program that no single option expresses.
	ByHand EditKind = "other"
)

// instructions has the formats for [Edit.Text]. Their arguments are the operator and the version.
var instructions = map[EditKind]string{
	AddMigration:    "add topology.Migrate(%[2]d, func(old Previous) Current {...}) to %[1]q",
	SetVersion:      "give %[1]q the option topology.Version(%[2]d)",
	AddFromRetained: "add topology.Version(%[2]d).FromRetained() to %[1]q",
	AddFromNow:      "add topology.Version(%[2]d).FromNow() to %[1]q",
	AddDropped:      "add t.Dropped(%[1]q) to the topology",
	AddFormerly:     "give it Formerly(%[1]q)",
	RemoveHistory:   "remove WithHistory from %[1]q",
	ReplaceOutput:   "make %[1]q write to a new topic, or to a sink with a new name and an empty target",
}

// groupedRowsSuffix ends the name of the operator that holds the store of a table's GroupBy.
const groupedRowsSuffix = ".rows"

// NewEdit returns an edit that concerns one operator. version is 0 if the kind has none.
func NewEdit(kind EditKind, operator string, version int) Edit {
	operator = strings.TrimSuffix(operator, groupedRowsSuffix) // the user knows only the GroupBy
	return Edit{Kind: kind, Operator: operator, Version: version, Text: fmt.Sprintf(instructions[kind], operator, version)}
}

// Command returns an edit that runs a command. format is the instruction, with %s for the command.
func Command(format, command string) Edit {
	return Edit{Kind: RunCommand, Command: command, Text: fmt.Sprintf(format, command)}
}

// Manual returns an edit of the kind [ByHand].
func Manual(format string, arguments ...any) Edit {
	return Edit{Kind: ByHand, Text: fmt.Sprintf(format, arguments...)}
}

// Noting returns the edit with a note.
func (e Edit) Noting(note string) Edit {
	e.Note = note
	return e
}

// To returns the choice that makes this edit for a goal.
func (e Edit) To(goal string, cost Cost) Choice {
	return Choice{Goal: goal, Cost: cost, Edits: []Edit{e}}
}

// If returns the choice that makes this edit under a condition, and keeps all data.
func (e Edit) If(condition string) Choice {
	return Choice{If: condition, Goal: keepState, Cost: KeepsData, Edits: []Edit{e}}
}

// keepState is the goal of the choices that let a store continue with its rows.
const keepState = "keep the state"

// Keeping returns the choice that makes this edit to keep the state.
func (e Edit) Keeping() Choice { return e.To(keepState, KeepsData) }

// String returns the edit as an instruction.
func (e Edit) String() string {
	text := e.Text
	if e.Note != "" {
		text += " (" + e.Note + ")"
	}
	if e.Cause != "" {
		text += ", or else " + e.Cause
	}
	return text
}

// String returns the choice as a sentence.
func (c Choice) String() string {
	switch {
	case len(c.Edits) == 0:
		return "the first advice above resolves this too"
	case c.If != "":
		return "if " + c.If + ", " + c.Steps()
	}
	return "to " + c.Goal + ", " + c.Steps()
}

// Steps returns the instructions for the choice's edits.
func (c Choice) Steps() string {
	var steps []string
	for _, e := range c.Edits {
		steps = append(steps, e.String())
	}
	return strings.Join(steps, "; and ")
}

// Advice returns the difference's hint and choices as sentences.
func (d Difference) Advice() (sentences []string) {
	if d.Do != "" {
		sentences = append(sentences, d.Do)
	}
	for _, choice := range d.Choices {
		sentences = append(sentences, choice.String())
	}
	return sentences
}

// String returns the difference on one line.
func (d Difference) String() string { return d.format(": ", "; ") }

// Message returns the difference for a terminal, with each piece of advice on its own line.
func (d Difference) Message() string { return d.format("\n  -> ", "\n  -> ") }

func (d Difference) format(beforeAdvice, separator string) string {
	text := fmt.Sprintf("%s: operator %q: %s", d.Class, d.Operator, d.What)
	if advice := d.Advice(); advice != nil {
		text += beforeAdvice + strings.Join(advice, separator)
	}
	return text
}

// apply makes an edit in a program's manifest, as far as a manifest can express it.
func (e Edit) apply(m, running *manifest.Manifest) {
	o := cmp.Or(m.Operator(e.Operator+groupedRowsSuffix), m.Operator(e.Operator))
	switch e.Kind {
	case AddDropped:
		m.Dropped = append(slices.Clip(m.Dropped), e.Operator)
	case RemoveHistory:
		o.WithHistory = false
	case SetVersion:
		setVersion(m, o, e.Version, plan.Exactly)
	case AddFromRetained:
		setVersion(m, o, e.Version, plan.FromRetained)
	case AddFromNow:
		setVersion(m, o, e.Version, plan.FromNow)
	case AddMigration:
		addMigration(m, o, e.Version, running)
	}
}

// showsInManifest reports whether [Edit.apply] can make the edit.
func (e Edit) showsInManifest() bool {
	return !slices.Contains([]EditKind{AddFormerly, ReplaceOutput, RunCommand, ByHand}, e.Kind)
}

// setVersion declares a version on an operator. If the operator compiles to several, only one of them carries the version.
func setVersion(m *manifest.Manifest, o *manifest.Operator, version int, past plan.Past) {
	for _, part := range partsOf(m, o) {
		if part.Version > 1 {
			o = part
		}
	}
	o.Version = version
	o.VersionPast = past
	m.NoteVersions()
}

// addMigration declares a migration from the deployed types, in an operator's store and wherever else it encodes those types.
func addMigration(m *manifest.Manifest, o *manifest.Operator, version int, running *manifest.Manifest) {
	migrated := func(was, now []plan.StoredType, isUniform bool) []plan.StoredType {
		now = slices.Clone(now)
		for i, t := range now {
			if written := findFunc(was, func(old plan.StoredType) bool { return old.Role == t.Role }); written != nil && !t.Key {
				now[i].Uniform = isUniform
				now[i].Versions = append(slices.Clone(written.Versions), t.Current())
				now[i].Versions[len(written.Versions)-1].Number = version - 1
				now[i].Versions[len(written.Versions)].Number = version
			}
		}
		return now
	}
	for _, part := range m.StoreOperators() {
		isCopy := part.CopyOf != "" && part.CopyOf == o.Store
		if was := running.AnyStore(part.Store); was != nil && (part == o || isCopy) {
			now := m.Store(part.Store)
			now.Types = migrated(was.Types, now.Types, !now.Permanent)
		}
	}
	for i, t := range m.Repartitions {
		was := running.AnyRepartition(t.Topic)
		if was != nil && t.Operator == strings.TrimSuffix(o.Name, groupedRowsSuffix) {
			m.Repartitions[i].Types = migrated(was.Types, t.Types, false)
		} else if was != nil && was.Combined && mergingStore(&t) == o.Store {
			partials := was.Types[len(was.Types)-1:]
			m.Repartitions[i].Types = migrated(partials, t.Types, true)
		}
	}
}
