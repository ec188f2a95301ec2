package deploy

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a producer renames the field "amount" to "total", and the program follows. The older records still decode, but
// with a total of zero. A rebuilt store is compared with its previous rows, but Leat can't read an output. So the ledger
// remembers the change, and collecting the results of those records needs consent.

// formerFields returns [manifest.Ledger.FormerFields] as it is after the deploy.
func (c *Change) formerFields(commits Commits) []manifest.FormerField {
	fields := slices.Clone(c.old.FormerFields)
	for _, was := range c.old.Topics {
		for _, name := range was.Fields {
			fields = append(fields, manifest.FormerField{Topic: was.Topic, Name: name, Until: commits.cut(was.Topic)[was.Topic]})
		}
	}
	return slices.DeleteFunc(fields, func(f manifest.FormerField) bool {
		now := c.new.Input(f.Topic)
		return now == nil || slices.Contains(now.Fields, f.Name) || c.isRecreated(f.Topic, manifest.Source)
	})
}

// checkFormerFields checks that an operator's inputs retain no record from which the app has read a field that it no longer knows.
func (c *comparison) checkFormerFields(o *manifest.Operator) obstacle {
	inputs := c.new.InputsOf(o)
	for _, f := range c.formerFields(c.history.Commits) {
		if slices.Contains(inputs, f.Topic) && c.retainsRecordsBefore(manifest.Cut{f.Topic: f.Until}) {
			return because("the program no longer reads the field %q, which older records in topic %s may need", f.Name, f.Topic)
		}
	}
	return obstacle{}
}
