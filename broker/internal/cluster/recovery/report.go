package recovery

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
)

const noVoterSurvived = `
No voter has survived. Start the replacements WITHOUT --bootstrap-expect, and with --join naming node %[1]d's gossip
address. Otherwise they will form a separate cluster. Once they vote, run "leat cluster quorum remove %[1]d".
`

// Report tells the operator what the plan will do, and what may have been lost.
func (p *Plan) Report() string {
	var out strings.Builder
	p.reportSurvivors(&out)
	fmt.Fprintf(&out, "\nNode %d has the most complete metadata of cluster %s.\n", p.best.Replica.Node, p.best.Cluster)
	fmt.Fprintf(&out, "Voters of the new quorum: %s\n", list(nodesOf(p.seed.Voters)))
	fmt.Fprintf(&out, "Nodes that count as lost: %s\n", list(p.lostNodes()))
	if len(p.seed.VacantSeats) == len(p.best.Seats) {
		fmt.Fprintf(&out, noVoterSurvived, p.best.Replica.Node)
	}
	p.reportLosses(&out)
	return out.String()
}

func (p *Plan) reportSurvivors(out *strings.Builder) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tDIRECTORY\tEPOCH\tLOG END\tCONDITION")
	for _, s := range p.survivors {
		condition := "intact"
		if s.Defect != nil {
			condition = s.Defect.Error()
		}
		fmt.Fprintf(table, "%d\t%s\t%d\t%d\t%s\n", s.Replica.Node, s.Dir, s.LastEpoch, s.End, condition)
	}
	_ = table.Flush() // writing to a strings.Builder can't fail
}

func (p *Plan) reportLosses(out *strings.Builder) {
	lastChange := fmt.Sprintf("offset %d", p.best.End-1)
	if entries := p.best.Entries; len(entries) > 0 {
		lastChange += " at " + time.UnixMilli(entries[len(entries)-1].Timestamp).UTC().Format(time.RFC3339)
	}
	fmt.Fprintln(out, "\nWhat may have been lost:")
	fmt.Fprintf(out, "- Changes to topics, settings, users and ACLs after the last known change (%s).\n", lastChange)
	fmt.Fprintln(out, "  If you raised a retention after that, raise it again as soon as the cluster runs, or the old value will delete records.")
	fmt.Fprintln(out, "- If the survivors stopped before the lost nodes: all records written since then. This command can't detect that.")

	if lines := p.partitionsWhere(func(c copies) bool { return len(c.inSync) == 0 && len(c.behind) > 0 }); lines != "" {
		fmt.Fprintf(out, "- The newest records of these partitions, because no surviving replica was in sync:\n%s", lines)
	}
	if lines := p.partitionsWhere(func(c copies) bool { return len(c.inSync)+len(c.behind) == 0 }); lines != "" {
		fmt.Fprintf(out, "- All records of these partitions, because no replica has survived. They will have no leader:\n%s", lines)
	}
}

// partitionsWhere lists the partitions whose surviving copies match, with one line for each topic.
func (p *Plan) partitionsWhere(matches func(copies) bool) string {
	var lines strings.Builder
	for _, topic := range p.image.Topics() {
		var ids []int32
		for _, partition := range topic.Partitions {
			if matches(p.survivingCopies(&partition)) {
				ids = append(ids, partition.ID)
			}
		}
		if len(ids) > 0 {
			fmt.Fprintf(&lines, "    %s: %s\n", topic.Name, list(ids))
		}
	}
	return lines.String()
}

// lostNodes returns the voters and brokers that aren't among the survivors, sorted.
func (p *Plan) lostNodes() []int32 {
	nodes := nodesOf(p.best.Seats)
	for _, b := range p.image.Brokers() {
		nodes = append(nodes, b.ID)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), p.survives)
}

func nodesOf(replicas []quorum.Replica) []int32 {
	var nodes []int32
	for _, r := range replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

func list(ids []int32) string {
	if len(ids) == 0 {
		return "none"
	}
	var words []string
	for _, id := range ids {
		words = append(words, fmt.Sprint(id))
	}
	return strings.Join(words, ", ")
}
