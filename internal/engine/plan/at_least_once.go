package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/prop"
)

// CheckAtLeastOnce returns an error if the plan has operators that need transactions.
//
// Without transactions, a crash during a commit can leave any part of that commit in the changelogs and the output topics. The
// task then processes the records of the commit again. A count survives that, although it may count them twice. A timer does not:
// it has several rows, of which the changelog may have only some, and then it would never fire. The same goes for every operator
// whose store decides what it still has to emit.
func (p *Physical) CheckAtLeastOnce() error {
	var names []string
	for _, s := range p.SubTopologies {
		for _, o := range s.Operators {
			if o.Needs == prop.Transactions {
				names = append(names, fmt.Sprintf("%q (%s)", o.Name, o.description()))
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return fmt.Errorf("the topology needs transactions, because a crash during a commit could lose the results of %s", strings.Join(names, ", "))
}

// description returns the kind of the operator and its settings.
func (o *Operator) description() string { return strings.TrimSuffix(o.KindLabel+", "+o.Detail, ", ") }
