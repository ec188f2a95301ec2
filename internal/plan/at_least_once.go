package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// CheckAtLeastOnce returns an error if the plan has a store or a feed, because these need transactions.
//
// Only transactions fence a process. Suppose that a process is suspended just before it writes the count 5, and its
// successor counts on to 90. When the first process resumes, it appends 5 to the changelog, and the next restore loses
// 85 records. Global tables are safe, because the app only reads their topics.
func (p *Physical) CheckAtLeastOnce() error {
	if len(p.Feeds) > 0 {
		return fmt.Errorf("Config.Guarantee is AtLeastOnce, but source %q stores its position in transactions: "+
			"remove Config.Guarantee to use ExactlyOnce", p.Feeds[0].Name)
	}
	var names []string
	for _, sub := range p.SubTopologies {
		for _, store := range sub.Stores {
			names = append(names, strconv.Quote(store.Name))
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return fmt.Errorf("Config.Guarantee is AtLeastOnce, but the topology keeps state in %s, and state needs transactions: "+
		"remove Config.Guarantee to use ExactlyOnce, which works on Leat and on Apache Kafka 2.5 or newer",
		strings.Join(names, ", "))
}
