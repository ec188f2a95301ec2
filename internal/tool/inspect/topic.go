package inspect

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
)

// Owner is the app for which Leat has created a topic. Entity is set if the topic belongs to one of that app's entities.
type Owner struct {
	App    string `json:"app,omitempty"`
	Entity string `json:"entity,omitempty"`
}

// TopicRow is a line in a list of topics.
type TopicRow struct {
	Topic    string `json:"topic"`
	Internal bool   `json:"internal"`
	Owner
	Count           int      `json:"partition_count"`
	Replication     int      `json:"replication"`
	Offline         int      `json:"offline"`
	UnderReplicated int      `json:"under_replicated"`
	Size            *int64   `json:"size_bytes"`
	Rate            *float64 `json:"records_per_second"`
	// Summed, if not 0, means that this row totals the owner's topics, and says how many there are.
	Summed int `json:"-"`
}

// NewTopicRow returns a row with a topic's name, partition count, replication factor and size.
func NewTopicRow(t *client.Topic, sizes map[client.Partition]int64) TopicRow {
	row := TopicRow{Topic: t.Name, Internal: t.Internal, Count: len(t.Partitions)}
	for _, p := range t.All() {
		row.Replication = max(row.Replication, len(t.Partitions[p.Partition].Replicas))
		if size, isKnown := sizes[p]; isKnown {
			Add(&row.Size, &size)
		}
	}
	return row
}

// FoldTopics returns the rows that have no owner, followed by one row for each app and entity. It sorts rows in place.
func FoldTopics(rows []TopicRow) (folded []TopicRow) {
	slices.SortStableFunc(rows, func(a, b TopicRow) int { return cmp.Or(cmp.Compare(a.App, b.App), cmp.Compare(a.Entity, b.Entity)) })
	for _, row := range rows {
		if row.App == "" {
			folded = append(folded, row)
			continue
		}
		if len(folded) == 0 || folded[len(folded)-1].Owner != row.Owner {
			folded = append(folded, TopicRow{Owner: row.Owner})
		}
		sum := &folded[len(folded)-1]
		sum.Summed++
		sum.Count += row.Count
		sum.Replication = max(sum.Replication, row.Replication)
		sum.Offline += row.Offline
		sum.UnderReplicated += row.UnderReplicated
		Add(&sum.Size, row.Size)
		Add(&sum.Rate, row.Rate)
	}
	return folded
}

// Add adds a term to a sum. Nil means unknown, so the sum stays nil until a term is known.
func Add[N int64 | float64](sum **N, term *N) {
	if term == nil {
		return
	}
	total := *term
	if *sum != nil {
		total += **sum
	}
	*sum = &total
}
