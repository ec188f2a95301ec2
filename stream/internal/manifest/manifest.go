package manifest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// Format is the version of the manifest format. It changes only if older programs would misread a manifest,
// and not for new fields that they can ignore.
const Format = 3

// ErrUnreadable means that a manifest is malformed, or has an unsupported format version.
var ErrUnreadable = errors.New("plan: this program cannot read the manifest")

// ErrMalformed is the [ErrUnreadable] for data that this release can't have written.
var ErrMalformed = fmt.Errorf("%w", ErrUnreadable)

// ErrFirstFormat is the [ErrUnreadable] of an app whose manifest has format 1. Only the app's program can convert it.
var ErrFirstFormat = fmt.Errorf("%w, because a release from before 0.1 wrote it: start the program once, which converts the app", ErrUnreadable)

// Manifest is what an app stores about itself: the description of the program that ran last, and the history of its stores and
// outputs. Its own methods are those that need both, or that must keep the two consistent. It is stored in the app's
// transition.Record, as JSON:
//
//	{"format": 3,
//	 "app": "shop",
//	 "topics":    [{"topic", "operator", "role": "source" or "sink", "key", "value", "partitions"}],
//	 "operators": [{"name", "kind", "properties", "inputs", "topic", "formerly", "detail"}],
//	 "stores":    [{"name", "operator", "operator_kind", "layout", "holds", "suffix", "kind", "key", "value", "window_size_ms",
//	                "retention_ms", "windows", "ttl", "wait_ms", "changelog", "permanent", "partitions", "sources", "types"}],
//	 "repartitions": [{"topic", "operator", "key", "value", "partitions", "partials", "combined", "types"}],
//	 "ledger":    {"generation", "entries", "last_cut", "retired_stores", "retired_repartitions"}}
//
// Serdes and topics have their full names, and durations are in milliseconds. Lists are sorted, so that
// equal plans give equal bytes.
type Manifest struct {
	Format int `json:"format"`
	Description
	// Ledger has no entries unless the manifest comes from [deploy.Change.Succeed].
	Ledger `json:"ledger,omitzero"`
	// Ranks decide which source or timer goes first when event times are equal; see ranks.go in package deploy.
	Ranks []plan.Rank `json:"ranks,omitempty"`
}

// Clone returns a copy in which the stores, topics and entries can be replaced, and their fields assigned. All other lists and maps
// are shared, including the operators, which keep their addresses.
func (m Manifest) Clone() *Manifest {
	m.Topics = slices.Clone(m.Topics)
	m.Stores = slices.Clone(m.Stores)
	m.RetiredStores = slices.Clone(m.RetiredStores)
	m.Repartitions = slices.Clone(m.Repartitions)
	m.RetiredRepartitions = slices.Clone(m.RetiredRepartitions)
	m.Entries = slices.Clone(m.Entries)
	return &m
}

// SortLists sorts the stores and the internal topics by name, so that equal manifests give equal bytes.
func (m *Manifest) SortLists() {
	slices.SortStableFunc(m.Stores, byName)
	slices.SortStableFunc(m.RetiredStores, byName)
	slices.SortStableFunc(m.Repartitions, byName)
	slices.SortStableFunc(m.RetiredRepartitions, byName)
}

// Durable reports whether the manifest has anything that a later plan needs to know.
func (m *Manifest) Durable() bool {
	hasHistory := slices.ContainsFunc(m.Operators, func(o Operator) bool { return o.WithHistory })
	hasFeed := slices.ContainsFunc(m.Topics, func(t Topic) bool { return t.Feed != "" })
	return len(m.Stores) > 0 || len(m.Repartitions) > 0 || len(m.Renewed) > 0 || hasHistory || hasFeed
}

// IsRecorded reports whether m describes an actual plan. It returns false for nil, and for the empty placeholder used
// when an app's plan topic is missing.
func (m *Manifest) IsRecorded() bool { return m != nil && len(m.Operators) > 0 }

// Encode returns the manifest as JSON on one line. Equal manifests give equal bytes.
func (m *Manifest) Encode() ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(m); err != nil {
		return nil, fmt.Errorf("plan: encode the manifest of app %q: %w", m.App, err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// Decode decodes the result of [Manifest.Encode]. Its errors wrap [ErrUnreadable].
func Decode(data []byte) (*Manifest, error) {
	m := &Manifest{}
	err := json.Unmarshal(data, m)
	if m.Format == 1 { // today's validation doesn't apply
		return nil, ErrFirstFormat
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if m.Format != Format {
		return nil, fmt.Errorf("%w: it has format %d, but this program knows format %d: use the version of Leat that wrote it", ErrUnreadable, m.Format, Format)
	}
	if m.App == "" {
		return nil, fmt.Errorf("%w: it has no app id", ErrMalformed)
	}
	return m, nil
}

// MaxElements bounds the memory of a decoded manifest. The console decodes manifests inside a broker, and any client can write them.
const MaxElements = 1 << 17

// CheckSize returns an [ErrMalformed] if an encoded manifest has more than [MaxElements].
func CheckSize(data []byte) error {
	if bytes.Count(data, []byte(",")) > MaxElements {
		return fmt.Errorf("%w: it has more than %d elements", ErrMalformed, MaxElements)
	}
	return nil
}

// TooLarge returns the error for a program whose manifest can't be stored. limit is a text such as "10000 operators".
func TooLarge(limit string) error {
	return fmt.Errorf("the program is too large: its description exceeds the limit of %s: combine or remove operators or rules, or split the app "+
		"into several that are connected by topics; removed stores count until `leat app prune`", limit)
}

// CheckNewSize is [CheckSize] for a manifest that is about to be stored. Its error is meant for the program's author.
func CheckNewSize(data []byte) error {
	if CheckSize(data) != nil {
		return TooLarge(fmt.Sprintf("%d elements (about 8,000 operators)", MaxElements))
	}
	return nil
}

// EncodeWithinLimits is like [Manifest.Encode], but returns an error if readers would refuse the result for its size.
func (m *Manifest) EncodeWithinLimits() ([]byte, error) {
	encoded, err := m.Encode()
	if err != nil {
		return nil, err
	}
	if err := CheckNewSize(encoded); err != nil {
		return nil, err
	}
	if m.hasTooManyParts() {
		return nil, TooLarge(fmt.Sprintf("%d operators, stores or topics", maxParts))
	}
	return encoded, nil
}

// UnmarshalJSON validates the manifest, and derives the fields that aren't stored. Unlike [Decode], it also runs if
// the manifest is part of another document, such as a savepoint's index.
func (m *Manifest) UnmarshalJSON(data []byte) error {
	type withoutMethods Manifest
	if err := json.Unmarshal(data, (*withoutMethods)(m)); err != nil {
		return err
	}
	if err := m.validate(); err != nil {
		return err
	}
	if err := m.convertLedger(data); err != nil {
		return err
	}
	m.convertWaits()
	draft{&m.Description}.linkOperators()
	for _, stores := range [][]Store{m.Stores, m.RetiredStores} {
		for i := range stores {
			stores[i].Rebuild = stores[i].rebuildInChangelog(m.App)
		}
	}
	return nil
}

// maxParts limits a manifest's operators, its stores and its topics. Commands examine the manifests of all apps, and many
// methods take quadratic time.
const maxParts = 10_000

func (m *Manifest) hasTooManyParts() bool {
	stores := len(m.Stores) + len(m.RetiredStores)
	topics := len(m.Topics) + len(m.Repartitions) + len(m.RetiredRepartitions)
	return max(len(m.Operators), stores, topics) > maxParts
}

// validate returns an error if no program could have written the manifest. It leaves out the operators' names, because a
// stateless operator may have any name.
func (m *Manifest) validate() error {
	stores := slices.Concat(m.Stores, m.RetiredStores)
	topics := slices.Concat(m.Topics, m.Repartitions, m.RetiredRepartitions)
	if m.hasTooManyParts() {
		return fmt.Errorf("it has more than %d operators, stores or topics", maxParts)
	}
	names := slices.Concat([]string{m.App}, m.Globals, m.Declared, m.Redrives)
	for _, s := range stores {
		names = append(append(names, s.Name, s.Changelog), s.Sources...)
	}
	for _, t := range topics {
		names = append(names, t.Topic, t.Feed)
	}
	for _, e := range m.Entities {
		names = append(names, e.Name)
	}
	if err := plan.CheckNames(names...); err != nil {
		return err
	}
	return m.checkReferences()
}

// checkReferences returns an error if an operator refers to a topic or to another operator that the description lacks.
func (d *Description) checkReferences() error {
	isOperator := map[string]bool{}
	for _, o := range d.Operators {
		isOperator[o.Name] = true
	}
	for _, o := range d.Operators {
		lacksInput := o.Role == prop.Source && d.Input(o.Topic) == nil
		lacksOutput := o.WritesTopic() && d.Output(o.Topic) == nil
		if lacksInput || lacksOutput || slices.ContainsFunc(o.Inputs, func(name string) bool { return !isOperator[name] }) {
			return fmt.Errorf("operator %.100q refers to a topic or an operator that the plan doesn't list", o.Name)
		}
	}
	return nil
}

// linkOperators gives each operator the name and the windows of its store.
func (d draft) linkOperators() {
	byOperator := map[string]*Store{}
	for i := range d.Stores {
		if s := &d.Stores[i]; !s.IsIndex() {
			byOperator[s.Operator] = s
		}
	}
	for i := range d.Operators {
		o := &d.Operators[i]
		if s := byOperator[o.Name]; s != nil {
			o.Store = s.Name
			o.Windows = s.Windows
		}
	}
}

// String returns the manifest as text.
func (m *Manifest) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "app %q\n", m.App)
	line := func(what, name, detail string, partitions int32) {
		if partitions > 0 {
			detail += fmt.Sprintf("; %d partitions", partitions)
		}
		fmt.Fprintf(&b, "  %-18s %s: %s\n", what, name, detail)
	}
	formats := func(key, value string) string {
		if key == "" && value == "" {
			return "any format"
		}
		return key + " -> " + value
	}
	for _, t := range m.Topics {
		line(string(t.Role), t.Topic, formats(t.Key, t.Value), t.Partitions)
	}
	topics := func(what string, list []Topic) {
		for _, t := range list {
			line(what, t.Topic, formats(t.Key, t.Value)+"; operator "+t.Operator, t.Partitions)
		}
	}
	stores := func(what string, list []Store) {
		for _, s := range list {
			detail := fmt.Sprintf("%s, %s; %s %s", s.Kind, formats(s.Key, s.Value), s.KindLabel, s.Operator)
			if s.Windows != nil {
				detail += "; " + s.Windows.String()
			}
			line(what, s.Name, detail+"; "+cmp.Or(s.Changelog, "none"), s.Partitions)
		}
	}
	topics("repartition", m.Repartitions)
	topics("retired topic", m.RetiredRepartitions)
	stores("store", m.Stores)
	stores("retired store", m.RetiredStores)
	for _, e := range m.Entities {
		var types []string
		for _, t := range e.Types {
			types = append(types, t.String())
		}
		line("entity", e.Name, strings.Join(types, ", "), 0)
	}
	return b.String()
}
