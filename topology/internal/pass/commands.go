package pass

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// orderCommands makes streams send their commands to an entity in order.
//
// An entity decides commands in the order in which they were stored, and never waits, because clients are waiting for it. But
// tasks work off a backlog at their own speeds, so a payment could be stored before its order. Each stream's commands therefore
// pass through an internal topic, called a relay. One sub-topology merges all of an entity's relays, and writes the commands:
//
//	orders   -> [orders-for-shop-commands]   -> to --+
//	payments -> [payments-for-shop-commands] -> to --+-> [shop-commands] -> shop
//	clients and sagas -------------------------------+
//
// Each stream has its own relay, so that the streams stay in the sub-topologies that they had, along with their stores. The
// relays' reader writes nothing but the commands topic, for which nobody waits, so it closes no cycle of waiting tasks.
//
// A single stream needs no relay if one task handles all of a key's records.
func orderCommands(g *graph.Graph) {
	var sinks []*graph.Node
	senders := map[string]int{}
	names := map[string]bool{}
	for _, n := range g.Order() {
		if n.Role == prop.Repartition {
			names[n.Topic] = true
		}
		if n.SendsCommands && !g.Nodes[n.Inputs[0]].SkipsUpdates { // a table's combined updates have no turns
			sinks = append(sinks, n)
			senders[n.Topic]++
		}
	}
	for _, sink := range sinks {
		input := sink.Inputs[0]
		if senders[sink.Topic] == 1 && !mixesTasks(g, g.Nodes[input]) {
			continue
		}
		name := relayName(nameBefore(g, input)+"-for-"+sink.Topic, names)
		names[name] = true
		relay := g.Nodes[g.Insert(input, []int{sink.ID}, graph.Node{
			Name: name + ".repartition", Kind: graph.Repartition, Properties: graph.Repartitions, Topic: name, DeadLetter: sink.DeadLetter,
			Relays: true,
		})]
		relay.Origin = sink.ID
		relay.Site = sink.Site
		sink.Ordered = true
	}
}

// mixesTasks reports whether a node's results for one key can come from several input partitions, without an operator by key
// having brought them together.
func mixesTasks(g *graph.Graph, n *graph.Node) bool {
	for n.Role != prop.Source && !n.NeedsKey() {
		if n.Role == prop.Repartition || n.ChangesKey() || len(n.Senders()) > 1 {
			return true
		}
		n = g.Nodes[n.Senders()[0]]
	}
	return false
}

// relayName returns a valid name that isn't taken. The program hasn't asked for the topic, so its name must not be a reason to
// refuse the program.
func relayName(wanted string, taken map[string]bool) string {
	const roomForNumber = 8
	if nameComplaint(wanted, state.MaxNameLength-roomForNumber) != "" {
		wanted = fmt.Sprintf("%08x-for-commands", crc32.ChecksumIEEE([]byte(wanted)))
	}
	name := wanted
	for number := 2; taken[name]; number++ {
		name = fmt.Sprint(wanted, "-", number)
	}
	return name
}

// firstRelayed returns, for each sink that reads a relay, the first such sink of the same entity. Those sinks must run in the same
// tasks, and their relays must be co-partitioned.
func firstRelayed(g *graph.Graph) map[int]*graph.Node {
	isRelay := func(n *graph.Node) bool { return n.Relays }
	byTopic := map[string]*graph.Node{}
	first := map[int]*graph.Node{}
	for _, n := range g.Nodes {
		if n.SendsCommands && n.MergedInto == graph.None && slices.ContainsFunc(g.At(n.Inputs), isRelay) {
			byTopic[n.Topic] = cmp.Or(byTopic[n.Topic], n)
			first[n.ID] = byTopic[n.Topic]
		}
	}
	return first
}
