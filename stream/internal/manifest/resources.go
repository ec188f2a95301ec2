package manifest

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
)

// A Use is one way in which an app uses topics, groups, transactional IDs or the cluster. It covers the app's whole life, including
// the commands that its own user runs for it.
type Use struct {
	Purpose string `json:"purpose"`
	// Type is "topic", "group", "transactional-id" or "cluster".
	Type string `json:"type"`
	// Operations are named as in Kafka's ACLs.
	Operations []string `json:"operations"`
	// IsExternal is set for topics that other programs use too. They must exist before the app starts.
	IsExternal bool `json:"-"`
}

// keeping lists the operations on a topic that the app creates, configures and rescales, but never deletes records from.
var keeping = []string{"Create", "Read", "Write", "Alter", "DescribeConfigs", "AlterConfigs"}

// The uses of the names that an app owns. See [plan.Owns].
var (
	OwnTopics       = &Use{Purpose: "keep the plan, the state and all other internal topics", Type: "topic", Operations: append(keeping, "Delete")}
	OwnGroups       = &Use{Purpose: "share the work between processes", Type: "group", Operations: []string{"Read", "Delete"}}
	OwnTransactions = &Use{Purpose: "write in transactions", Type: "transactional-id", Operations: []string{"Write"}}
)

// The uses of the names that a program chooses.
var (
	Inputs      = &Use{"read the inputs", "topic", []string{"Read", "DescribeConfigs"}, true}
	Outputs     = &Use{"write the outputs", "topic", []string{"Write", "DescribeConfigs"}, true}
	deadLetters = &Use{"write, count and redrive dead letters", "topic", []string{"Read", "Write", "DescribeConfigs"}, true}
	declared    = &Use{"check the topics that the program only declares", "topic", []string{"Describe", "DescribeConfigs"}, true}
	messages    = &Use{"send commands to the app's entities, and get their replies", "topic", keeping, true}
	catalogs    = &Use{"follow the events of other apps' entities", "topic", Inputs.Operations, false}
	permanent   = &Use{"keep events and other permanent state, which a reset does not delete", "topic", keeping, false}
	expiring    = &Use{"keep permanent state, and delete its expired records", "topic", OwnTopics.Operations, false}
	vaults      = &Use{"keep the keys of vaults", "topic", []string{"Create", "Read", "Write", "DescribeConfigs", "AlterConfigs"}, false}
	formerApps  = &Use{"check that an entity's previous app has stopped", "group", []string{"Describe"}, false}
	imports     = &Use{"import events", "transactional-id", []string{"Write"}, false}
	backlog     = &Use{"measure the size of the sample backlog", "cluster", []string{"Describe"}, false}
)

// A Resource is a topic, group or transactional ID that a program uses, or the cluster.
type Resource struct {
	*Use
	Name string
}

// Resources lists everything that the program uses apart from the app's internal topics, groups and transactional IDs. A name
// appears once for each of its uses, and may have the app's prefix.
//
// A starting app looks for these topics, and `leat topology acls` grants them. The list depends on nothing but the program, so
// earlier deploys and rebuilds add nothing to it. [Manifest.CreatedTopics] lists the topics that Leat creates.
func (d *Description) Resources() (all []Resource) {
	add := func(use *Use, names ...string) {
		for _, name := range names {
			if r := (Resource{use, name}); name != "" && !slices.Contains(all, r) {
				all = append(all, r)
			}
		}
	}
	add(Inputs, d.InputTopics()...)
	add(Inputs, d.Globals...)
	for _, t := range d.Topics {
		switch {
		case t.HoldsDeadLetters():
			add(deadLetters, t.Topic)
		case t.Role == Sink:
			add(Outputs, t.Topic)
		case entityinfo.IsEventTopic(t.Topic, t.Value):
			add(catalogs, entityinfo.CatalogOf(t.Topic))
		case t.Topic == plan.OwnName(d.App, "samples") && t.Value == "samples": // the app is `leat rollup`
			add(backlog, "kafka-cluster")
		}
	}
	add(declared, d.Declared...)
	for _, e := range d.Entities {
		add(messages, entityinfo.Commands.Of(e.Name), entityinfo.Replies.Of(e.Name))
		add(permanent, entityinfo.Catalog.Of(e.Name))
		add(imports, entityinfo.Import.Of(e.Name))
		add(formerApps, e.FormerApp)
	}
	for _, s := range d.Stores {
		expires := s.Kind == state.Window.String() || s.Kind == state.Session.String()
		if s.Permanent && expires {
			add(expiring, s.Changelog)
		} else if s.Permanent {
			add(permanent, s.Changelog)
		}
	}
	return all
}

// VaultResources lists what a vault uses. A program opens its vaults outside its topology, so no plan knows their names.
func VaultResources(topic string) []Resource {
	return []Resource{{vaults, topic}, {vaults, entityinfo.Catalog.Of(entityinfo.VaultOwner(topic))}}
}

// ExternalTopics returns the topics that must exist before a program starts, beginning with its inputs.
func ExternalTopics(p *plan.Physical) (names []string) {
	for _, r := range New(p, "", nil).Resources() {
		if r.IsExternal && !slices.Contains(names, r.Name) {
			names = append(names, r.Name)
		}
	}
	return names
}

// GrantAdvice says how an app's user gets the permissions for all of its [Description.Resources].
const GrantAdvice = "ask an administrator to export the program's plan with --plan=export, " +
	"and to run `leat topology acls --file plan.json --principal USER --apply` for this user"
