package manifest

import (
	"fmt"
	"regexp"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
)

// Topic is a topic with the format of its records.
type Topic struct {
	Topic    string `json:"topic"`
	Operator string `json:"operator"`
	Role     Role   `json:"role,omitempty"`
	// Key and Value are the names of the serdes.
	Key   string `json:"key,omitempty"`
	Value string `json:"value,omitempty"`
	// Partitions is the partition count, or 0 if unknown. It may not be known until the program connects to the cluster.
	Partitions int32 `json:"partitions,omitempty"`
	// Partials names the aggregation that merges the topic's partial aggregates. Combined is set if this plan writes any.
	Partials string `json:"partials,omitempty"`
	Combined bool   `json:"combined,omitempty"`
	// InFlight describes the records that deploys have found in a repartition topic, oldest deploy first.
	InFlight []plan.InFlight `json:"in_flight,omitempty"`
	// Types are the user's types in the records of an internal topic or a feed's topic.
	Types []plan.StoredType `json:"types,omitempty"`
	// Fields lists the JSON fields that the program decodes from an input's values.
	Fields []string `json:"fields,omitempty"`
	// ID is an input's or output's ID, or "" if unknown. It changes when the topic is recreated. Compare ignores it.
	ID string `json:"id,omitempty"`
	// Compacted is set if the cluster compacts the topic, whatever the program declares. It is read before a comparison.
	Compacted bool `json:"-"`
	// Partitioner is the partitioner that an input topic's producers use.
	Partitioner record.Partitioner `json:"partitioner,omitempty"`
	// UsesMurmur2 is set if the app has checked that the input's keys are where Kafka's default partitioner puts them. It is read
	// before a comparison with a program that adds a Partitioner.
	UsesMurmur2 bool `json:"-"`
	// SkipsByClock is set if the source uses StartLatest or MaxAhead, so that the records it accepts depend on when it
	// runs.
	SkipsByClock bool `json:"skips_by_clock,omitempty"`
	// DisorderMS is a source's disorder bound.
	DisorderMS int64 `json:"disorder_ms,omitempty"`
	// LoadFirst is set if a source processes the topic's existing records before all other input.
	LoadFirst bool `json:"load_first,omitempty"`
	// Destination says where a sink's target stores the records, such as `table "totals"`. It is "" if unknown.
	Destination string `json:"destination,omitempty"`
	// Location is where an archive keeps its files. Unlike a new Destination, a new location receives no earlier rows, so
	// it isn't part of the program's structure.
	Location string `json:"location,omitempty"`
	// Feed is the name of the [plan.Feed] that writes an input, or "".
	Feed string `json:"feed,omitempty"`
	// FillsTable is set if the feed comes from TableFromSource. The table's store then has the same name as the feed.
	FillsTable bool `json:"fills_table,omitempty"`
	// Reloads is set if the feed loads its table again when the rows get a new field.
	Reloads bool `json:"reloads,omitempty"`
	// Formats describes the records that the feed has already written. It is read from the cluster before a comparison.
	Formats []FeedFormat `json:"-"`
}

// Role says what an app does with a topic. If the app both reads and writes a topic that it doesn't own, the topic is listed twice.
type Role string

// The roles. Their values are stored.
const (
	// Source is an input.
	Source Role = "source"
	// Sink is an output in [Description.Topics]. In [Description.Repartitions], it is the topic that buffers the records for an
	// external target.
	Sink Role = "sink"
	// Repartition is a topic between two sub-topologies.
	Repartition Role = ""
)

// HoldsDeadLetters reports whether the app writes dead letters to the topic. All other outputs have a serde.
func (t Topic) HoldsDeadLetters() bool { return t.Role == Sink && t.Value == "" }

// topicsWhere returns the names of the topics that match.
func topicsWhere(topics []Topic, matches func(Topic) bool) (names []string) {
	for _, t := range topics {
		if matches(t) {
			names = append(names, t.Topic)
		}
	}
	return names
}

// FeedFormat describes some of the records in a feed's topic. The feed stores its formats with its position, because a reset
// forgets the program but keeps the records.
type FeedFormat struct {
	Types []plan.StoredType `json:"types"`
	// ReplacedAt is when the feed began to write another format, in Unix milliseconds, or 0 if it hasn't.
	ReplacedAt int64 `json:"replaced_at,omitempty"`
	// Cleared is set if all of a table's rows with this format have been deleted. A rebuild may still have to decode them.
	Cleared bool `json:"cleared,omitempty"`
}

// Is reports whether the format has exactly these types.
func (f FeedFormat) Is(types []plan.StoredType) bool { return len(f.ChangesTo(types)) == 0 }

// ChangesTo compares the format with a program's types. A change has the check [shape.Never] if the program can't use the records.
func (f FeedFormat) ChangesTo(types []plan.StoredType) (changes []shape.Change) {
	for i := range min(len(f.Types), len(types)) {
		was := f.Types[i].Current()
		now := types[i].Current()
		if Encoding(was.Serde) != Encoding(now.Serde) {
			text := fmt.Sprintf("the serde of the %s changed from %s to %s", types[i].Role, was.Serde, now.Serde)
			changes = append(changes, shape.Change{Text: text, Check: shape.Never})
			continue
		}
		for _, change := range shape.Compare(was.Shape, now.Shape, false) {
			if types[i].Key { // a key's bytes decide its partition and its row
				change.Text = "in the keys, " + change.Text
				change.Check = shape.Never
			}
			changes = append(changes, change)
		}
	}
	return changes
}

var goTypeName = regexp.MustCompile(`\b(json|proto)\([^()]*\)`)

// Encoding strips the Go type names from a serde's name. Types are compared by shape instead.
func Encoding(serde string) string { return goTypeName.ReplaceAllString(serde, "$1") }

// anySize stands for keys that encode both of a window's bounds. Readers can't tell them from serde.Windowed keys either.
const anySize = "any size"

// These expressions match serde names, such as "windowed(string,1h0m0s)". serde.Calendar and serde.Session share a name.
var (
	encodesStart  = regexp.MustCompile(`^windowed\(.*,([^,]+)\)$`)
	encodesBounds = regexp.MustCompile(`^session\(`)
)

// WindowSizeOf returns the window size in an output's keys, such as "1h0m0s" or anySize. It returns "" if the keys have
// no windows, or if output is nil.
func WindowSizeOf(output *Topic) string {
	if output == nil {
		return ""
	}
	if match := encodesStart.FindStringSubmatch(output.Key); match != nil {
		return match[1]
	}
	if encodesBounds.MatchString(output.Key) {
		return anySize
	}
	return ""
}
