package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// valueFormat is like [manifest.Encoding] for a store's values. For a table of an entity's states it keeps the whole name, because
// nothing else shows the entity's state type, Version and upgrades.
func valueFormat(s *manifest.Store) string {
	if entityinfo.IsStatesFormat(s.Value) {
		return s.Value
	}
	return manifest.Encoding(s.Value)
}

// layout returns the wrapper in which an operator stores the user's types, such as "change" for "change(int64)". It
// returns "" if there is no wrapper.
func layout(serde string, types []plan.StoredType) string {
	if slices.ContainsFunc(types, func(t plan.StoredType) bool {
		return !t.Key && (serde == t.Current().Serde || serde == plan.MigratedFormat(t.Current().Serde))
	}) {
		return ""
	}
	name, _, _ := strings.Cut(serde, "(")
	return name
}

// contents describes what is in a store or an internal topic.
type contents struct {
	key, value string // the names of the serdes
	types      []plan.StoredType
}

// topicContents returns the formats that a later plan may find in the topic. It omits partial aggregates if the
// aggregation has changed, because their type is then compared as part of their own store.
func topicContents(t *manifest.Topic, later *manifest.Topic) contents {
	return contents{t.Key, t.Value, slices.DeleteFunc(slices.Clone(t.Types), func(stored plan.StoredType) bool {
		return stored.Role == plan.PartialsRole && (!t.Combined || t.Partials != later.Partials)
	})}
}

// typeComparison compares the contents of one store or internal topic.
type typeComparison struct {
	*differenceList
	// prefix is prepended to each message.
	operator, topic, prefix string
	// drains is set for a topic, where records in an old format stop mattering once they have been read.
	drains bool
	// takesNewFields is set if it is acceptable for existing values to have zero in a newly added field.
	takesNewFields bool
	// dropsFields is set if it is acceptable to ignore a field of the existing values.
	dropsFields bool
	// nextMigration is the lowest version to suggest for a migration.
	nextMigration int
}

// typeChanges returns the differences between the formats of two stores.
func typeChanges(was, now contents) []Difference {
	c := typeComparison{differenceList: &differenceList{}}
	c.compare(was, now)
	return c.found
}

func (c typeComparison) compare(was, now contents) {
	changed := func(what, a, b string) {
		if a != b {
			c.misreads(fmt.Sprintf("the serde of its %s changed from %s to %s", what, a, b), keepSerdeName)
		}
	}
	if len(was.types) == 0 || len(now.types) == 0 { // raw bytes have no types to compare
		changed("keys", was.key, now.key)
		changed("values", was.value, now.value)
		return
	}
	before := len(c.found)
	if manifest.Encoding(was.key) != manifest.Encoding(now.key) {
		changed("keys", was.key, now.key)
	}
	if layout(was.value, was.types) != layout(now.value, now.types) {
		changed("values", was.value, now.value)
		return
	}
	otherKeys := len(c.found) > before
	for _, t := range now.types {
		switch i := slices.IndexFunc(was.types, func(old plan.StoredType) bool { return old.Role == t.Role }); {
		case i < 0: // nothing with this role is stored yet
		case c.drains && (t.Uniform || was.types[i].Uniform):
			c.untaggedValues(was.types[i], t)
		case !t.Key:
			c.values(was.types[i], t)
		case !otherKeys:
			c.keys(was.types[i].Current(), t.Current(), t.Role)
		}
	}
}

// misreads reports that the new program can't read the stored data. For a topic, that matters only if it has unread
// records, which package plantopic checks.
func (c typeComparison) misreads(what string, choices ...Choice) {
	d := Difference{Class: Incompatible, Operator: c.operator, Topics: manifest.TopicsOf([]manifest.WaitingPlace{{Topic: c.topic}}), What: c.prefix + what, Choices: choices}
	if c.drains {
		d = Difference{Class: Safe, Operator: d.Operator, Topics: d.Topics, What: d.What, Do: mustFinishWaiting, forgetsWaiting: true, instead: choices}
	}
	c.found = append(c.found, d)
}

// keepSerdeName is the choice for a serde that only seems to have changed.
var keepSerdeName = Manual("give it its old name with serde.WithName").If("only the name of the serde has changed")

func (c typeComparison) keys(was, now plan.TypeVersion, role string) {
	if manifest.Encoding(was.Serde) != manifest.Encoding(now.Serde) {
		c.misreads(fmt.Sprintf("the serde of its %s changed from %s to %s", role, was.Serde, now.Serde), Manual("keep the previous serde").Keeping())
	} else if text, _ := shape.Summarize(shape.Compare(was.Shape, now.Shape, false)); text != "" {
		c.misreads(fmt.Sprintf("the type of its %s has changed: %s", role, text),
			Manual("keep the previous key type").Noting("a key's bytes decide its partition and its row, so keys cannot be migrated").Keeping())
	}
}

// untaggedValues checks the records that a topic encodes like a store, such as partial aggregates. They don't carry their
// version, so no migration can convert them.
func (c typeComparison) untaggedValues(was, now plan.StoredType) {
	if was.HasTags() || was.Current().Number != now.Current().Number {
		c.misreads(fmt.Sprintf("the migrations of its %s have changed", now.Role))
		return
	}
	c.version(now.Role, was.Current(), now.Current(), now.Current().Number)
}

// values checks that the program can read each version that may be stored.
func (c typeComparison) values(was, now plan.StoredType) {
	role := now.Role
	last := was.Current().Number
	next := now.Current().Number
	before := len(c.found)
	if next < last {
		keep := fmt.Sprintf("keep the option Migrate(%d, ...)", last)
		if !was.HasTags() {
			keep += fmt.Sprintf(" or replace it with topology.Version(%d)", last)
		}
		c.misreads(fmt.Sprintf("its %s can have version %d, but this program knows only versions up to %d", role, last, next),
			Manual("%s, and to return to an earlier type, add Migrate(%d, ...) that converts back", keep, last+1).Keeping())
		return
	}
	for _, old := range was.Versions {
		if i := slices.IndexFunc(now.Versions, func(v plan.TypeVersion) bool { return v.Number == old.Number }); i >= 0 {
			c.version(role, old, now.Versions[i], next)
			continue
		}
		c.misreads(fmt.Sprintf("its %s can have version %d, which this program cannot read", role, old.Number),
			Manual("give the operator the option Migrate(%d, ...), which converts them", old.Number+1).Keeping())
	}
	if next > last && !slices.ContainsFunc(c.found[before:], func(d Difference) bool { return d.Class != Safe || d.forgetsWaiting }) {
		c.add(Safe, c.operator, "", fmt.Sprintf("%sits %s are migrated from version %d to %d", c.prefix, role, last, next), "")
	}
}

// version compares the type that wrote one version of the values with the type that will read it. current is the
// version that the new program writes.
func (c typeComparison) version(role string, was, now plan.TypeVersion, current int) {
	migrated := now.Number < current
	changes := shape.Compare(was.Shape, now.Shape, migrated)
	text, misreads := shape.Summarize(changes)
	addsField := slices.ContainsFunc(changes, func(change shape.Change) bool { return change.Field != "" && !change.Misreads })
	migrate := NewEdit(AddMigration, c.operator, max(current+1, c.nextMigration))
	switch otherSerde := manifest.Encoding(was.Serde) != manifest.Encoding(now.Serde); {
	case otherSerde && migrated:
		c.misreads(fmt.Sprintf("version %d of its %s was written as %s, but the migration reads it as %s", now.Number, role, was.Serde, now.Serde),
			Manual("pass the previous serde to MigrateFrom(%d, ...)", now.Number+1).Keeping())
	case otherSerde:
		c.misreads(fmt.Sprintf("the serde of its %s changed from %s to %s", role, was.Serde, now.Serde),
			keepSerdeName, migrate.Noting(fmt.Sprintf("or topology.MigrateFrom(%d, ...) with the previous serde, if that isn't its type's default", migrate.Version)).Keeping())
	case misreads && migrated:
		c.misreads(fmt.Sprintf("the old type in Migrate(%d, ...) does not match the type that wrote version %d of its %s: %s", now.Number+1, now.Number, role, text),
			Manual("restore that type's original fields").Keeping())
	case migrated:
	case misreads && c.dropsFields && onlyAddsFields(now.Shape, was.Shape):
		c.add(Safe, c.operator, "", fmt.Sprintf("%sthe removed fields are ignored in the %s that still wait: %s", c.prefix, role, text), "")
	case misreads || (addsField && !c.takesNewFields):
		c.misreads(fmt.Sprintf("the type of its %s has changed: %s", role, text),
			migrate.Noting("Previous is a copy of the previous type; if its serde wasn't the default, use MigrateFrom").Keeping())
	case text != "":
		c.add(Safe, c.operator, "", fmt.Sprintf("%sthe type of its %s has changed, but can read what is stored: %s", c.prefix, role, text), "")
	}
}

func onlyAddsFields(was, now shape.Shape) bool {
	return !slices.ContainsFunc(shape.Compare(was, now, false), func(change shape.Change) bool { return change.Field == "" || change.Misreads })
}

// FormatConflicts returns a refusal for each Permanent store whose rows the program would misread, and for each output
// that holds windows of another size. stored is from [manifest.Manifest.LastingFormats], and may be nil.
func FormatConflicts(m, stored *manifest.Manifest) []Difference {
	if stored == nil {
		return nil
	}
	c := &comparison{Change: NewChange(stored, m)}
	for _, now := range m.Stores {
		was := findFunc(stored.Stores, func(was manifest.Store) bool { return was.Changelog == now.Changelog })
		if !now.Permanent || len(now.Types) == 0 || was == nil {
			continue
		}
		prefix := fmt.Sprintf("store %q is Permanent, so even a reset keeps its rows: ", now.Name)
		typeComparison{differenceList: &c.differenceList, operator: now.Operator, topic: now.Changelog, prefix: prefix, takesNewFields: true}.
			compare(storeContents(was), storeContents(&now))
	}
	c.found = slices.DeleteFunc(c.found, func(d Difference) bool { return d.Class != Incompatible })
	for i, d := range c.found {
		c.found[i].leftovers = allRecordsOf(d.Operator, d.Topics[0])
	}
	c.resizedOutputs()
	return c.found
}
