package placement

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// explain says what is wrong with a stray, and what to do. edits are all topics that are known to need a repartition.
func (g *group) explain(s *stop, edits []keys.Input) error {
	in := s.rule.For(s.partition.Topic)
	why := "contradicts the partitions of earlier keys"
	caution := ""
	hash := s.rule.Hash()
	if s.fitsHash {
		why = fmt.Sprintf("is where the hash %s puts it, but was in another partition before", hash)
		caution = " (if the earlier record was the mistake, the key's next record will cause another stop)"
	} else if hash != "" && !in.AllowsExceptions() {
		why = fmt.Sprintf("isn't where the hash %s puts it among %d partitions", hash, in.Partitions)
	}
	harm := "split the key's state between two tasks"
	if g.isJoin {
		harm = "make a join miss matches"
	}

	var topics []string
	for _, edit := range edits {
		topics = append(topics, edit.Topic)
	}
	froms := "the From of topic " + topics[0]
	if len(topics) > 1 {
		froms = "each From of the topics " + strings.Join(topics, " and ")
	}
	notes := g.currentView().notes
	movesKeys := func(edit keys.Input) bool { return !keys.UsesMurmur2(notes, edit.Topic, edit.Partitions) }
	outcome := "continue without a loss"
	if slices.ContainsFunc(edits, movesKeys) {
		outcome = "rebuild the affected stores and continue (preview that with --plan)"
	}

	reader := "app"
	if g.cfg.Deploy != nil {
		reader = "rebuild"
	}
	skip := fmt.Sprintf("leat app skip %s %s %d %d-%[4]d", plan.ServingApp(g.cfg.App), in.Topic, s.partition.Partition, s.offset)
	return fmt.Errorf("the %s has stopped before the record at %s@%d, whose key %s, which would %s: "+
		"add topology.PartitionedBy(topology.OtherHash) to %s, and the app will %s; or give up this record with `%s`%s",
		reader, s.partition, s.offset, why, harm, froms, outcome, skip, caution)
}
