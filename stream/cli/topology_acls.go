package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/rollup/rules"
)

func topologyACLs(c *command.Connection) *cobra.Command {
	var app, file, principal string
	var also others
	var apply bool
	cmd := &cobra.Command{
		Use:   "acls",
		Short: "Print the permissions that an app needs",
		Long: `Print the minimal permissions (ACLs) that an app needs, as commands for Apache Kafka's kafka-acls.sh.

With --app, the plan is read from the cluster, so the app must have run before. With --file, it is read from an
exported plan, as in "leat topology plan". Whenever the command connects to the cluster, it also checks that no
other app uses the same internal topic or entity names.

Run the command again after you change the topology: new stores, repartitions and sinks need new permissions.

Clusters older than Kafka 2.8 also need --operation IdempotentWrite --cluster.`,
		Example: `  leat topology acls --app orders --principal User:orders
  leat topology acls --file plan.json --principal User:orders --command-config admin.properties --apply`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if principal == "" {
				return errors.New("--principal is missing: pass the principal that the app logs in as, such as User:orders")
			}
			if file != "" {
				program, err := readPlan(file, app)
				if err == nil && apply {
					return c.Run(cmd, func(ctx context.Context, s *command.Session) error { return grant(ctx, s, program, principal, also) })
				}
				if err == nil {
					err = c.Resolve()
				}
				if err != nil {
					return err
				}
				return printPermissions(c.Offline(cmd), program, principal, also)
			}
			if app == "" {
				return errors.New("--app is missing: pass the app's ID, or pass an exported plan with --file")
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				running, err := plantopic.ReadManifest(ctx, s.Client, app)
				if err == nil && running == nil {
					err = fmt.Errorf("app %q has no plan in the cluster: export the plan of its program, and use --file", app)
				}
				if err != nil {
					return err
				}
				if apply {
					return grant(ctx, s, running, principal, also)
				}
				if err := checkOthers(ctx, s, running); err != nil {
					return err
				}
				return printPermissions(s, running, principal, also)
			})
		},
	}
	cmd.Flags().StringVar(&app, "app", "", "`ID` of the app")
	cmd.Flags().StringVar(&file, "file", "", "use the exported plan in `FILE`")
	cmd.Flags().StringVar(&principal, "principal", "", "`USER` that the app logs in as, such as User:orders")
	cmd.Flags().BoolVar(&apply, "apply", false, "add the permissions to the cluster instead of printing commands")
	cmd.Flags().BoolVar(&also.admin, "admin", false, "also allow \"leat app reset\", \"leat app prune\", "+
		"\"leat app restore\" and \"leat app redrive\", and the program's --rescale and --import-events options")
	cmd.Flags().StringSliceVar(&also.write, "write", nil, "`TOPIC` that the program also writes outside its topology, for example with stream.NewWriter; may be repeated")
	cmd.Flags().StringSliceVar(&also.read, "read", nil, "`TOPIC` that the program also reads outside its topology, for example with stream.Read; may be repeated")
	return cmd
}

// others holds the extra permissions that a program needs for work outside its topology.
type others struct {
	admin       bool
	write, read []string
}

// permission allows operations on resources of one type.
type permission struct {
	Purpose    string   `json:"purpose"`
	Operations []string `json:"operations"`
	Type       string   `json:"type"`    // topic, group, transactional-id or cluster
	Pattern    string   `json:"pattern"` // literal or prefixed
	Names      []string `json:"names"`
}

// permissionsOf returns the permissions that Kafka's authorizer requires for running plan m. If also.admin is set,
// they also cover resetting and rescaling the app and redriving its dead letters.
func permissionsOf(m *deploy.Manifest, also others) []permission {
	inputs := slices.Clone(m.Globals)
	var outputs []string
	var letters []string
	for _, t := range m.Topics {
		switch {
		case t.Role == "source":
			inputs = append(inputs, t.Topic)
			if entityinfo.IsEventTopic(t.Topic, t.Value) {
				inputs = append(inputs, entityinfo.CatalogOf(t.Topic))
			}
		case t.HoldsDeadLetters():
			letters = append(letters, t.Topic)
		default:
			outputs = append(outputs, t.Topic)
		}
	}
	kept, purged := []string{plan.ManifestTopicName(m.App)}, []string(nil)
	for _, t := range m.Repartitions {
		purged = append(purged, t.Topic)
	}
	var permanent []string
	for _, s := range m.Stores {
		switch {
		case s.Kind == state.Window.String(), s.Kind == state.Session.String():
			purged = append(purged, s.Changelog)
		case s.Permanent:
			permanent = append(permanent, s.Changelog)
		default:
			kept = append(kept, s.Changelog)
		}
	}
	var formerApps, imports, commands, replies []string
	for _, e := range m.Entities {
		commands, replies = append(commands, entityinfo.Commands.Of(e.Name)), append(replies, entityinfo.Replies.Of(e.Name))
		permanent, formerApps = append(permanent, entityinfo.Catalog.Of(e.Name)), append(formerApps, e.FormerApp)
		if also.admin {
			imports = append(imports, entityinfo.Import.Of(e.Name))
		}
	}
	retired := (&deploy.Manifest{RetiredStores: m.RetiredStores, RetiredRepartitions: m.RetiredRepartitions}).OwnTopics()
	queues, results := rules.TopicsOf(m)
	var cluster []string
	if len(queues) > 0 {
		cluster = []string{metadata.ClusterResource}
	}

	with := func(operations string, forAdmin string) []string {
		if also.admin {
			operations += " " + forAdmin
		}
		return strings.Fields(operations)
	}
	const (
		topic   = "topic"
		literal = "literal"
		own     = "Create Read Write DescribeConfigs AlterConfigs"
	)
	all := []permission{
		{"read the inputs", with("Read DescribeConfigs", ""), topic, literal, inputs},
		{"write the outputs", with("Write DescribeConfigs", ""), topic, literal, outputs},
		{"send commands to the app's entities", with("Write", "Alter"), topic, literal, commands},
		{"get the replies to these commands", with("Read", ""), topic, literal, replies},
		{"write dead letters, and count the pending ones", with("Write Read DescribeConfigs", ""), topic, literal, letters},
		{"process dead letters again after a redrive", with("Create Read Write Delete", "Alter DescribeConfigs"), topic, literal, m.RedriveTopics()},
		{"keep the plan and the state", with(own, "Delete Alter"), topic, literal, kept},
		{"share progress between the app's processes", with("Create Read Write DescribeConfigs", "Delete"), topic, literal, []string{plan.ProgressTopic(m.App)}},
		{"keep events and other permanent state, which a reset does not delete", with(own, "Alter"), topic, literal, permanent},
		{"keep repartition topics, sinks and windows, and delete processed and expired records", with(own+" Delete", "Alter"), topic, literal, purged},
		{"look for the state of earlier plans", with("Describe", "Read Delete"), topic, literal, retired},
		{"share the work between processes", with("Read", "Delete"), "group", literal, []string{m.App}},
		{"write in transactions", with("Write", ""), "transactional-id", "prefixed", []string{plan.TransactionalID(m.App, "")}},
		{"check that an entity's previous app has stopped", with("Describe", ""), "group", literal, formerApps},
		{"import events", with("Write", ""), "transactional-id", literal, imports},
		{"receive samples, and delete old ones", with("Write Delete AlterConfigs", ""), topic, literal, queues},
		{"measure the size of the sample backlog", with("Describe", ""), "cluster", literal, cluster},
		{"serve the results of the rules", with("Read", ""), topic, literal, results},
		{"write topics outside the topology", with("Write DescribeConfigs", ""), topic, literal, also.write},
		{"read topics outside the topology", with("Read", ""), topic, literal, also.read},
	}
	all = slices.Concat(all, sourcePermissions(m, with(own+" Delete", "Alter")))
	if len(m.Rebuilds()) > 0 || len(m.KeyedOutputs()) > 0 || also.admin { // rescales, resets and restores name their copies like a rebuild's changelogs
		all = append(all, rebuildPermissions(m)...)
	}
	for i := range all {
		slices.Sort(all[i].Names)
		all[i].Names = slices.DeleteFunc(slices.Compact(all[i].Names), func(name string) bool { return name == "" })
	}
	return slices.DeleteFunc(all, func(p permission) bool { return len(p.Names) == 0 })
}

// sourcePermissions allows operations on the topics that a program's sources write.
func sourcePermissions(m *deploy.Manifest, operations []string) []permission {
	var topics []string
	for _, t := range m.Topics {
		if t.Feed != "" {
			topics = append(topics, t.Topic, plan.PositionTopic(m.App, t.Feed))
		}
	}
	return []permission{{"keep the records and positions of sources, and delete old records", operations, "topic", "literal", topics}}
}

// rebuildPermissions returns the permissions needed to rebuild stores.
func rebuildPermissions(m *deploy.Manifest) []permission {
	prefix := []string{plan.RebuildApp(m.App, "")}
	return []permission{
		{"keep the state of rebuilds", strings.Fields("Create Read Write DescribeConfigs AlterConfigs Delete"), "topic", "prefixed", prefix},
		{"share the work of rebuilds", []string{"Read", "Delete"}, "group", "prefixed", prefix},
		{"rebuild in transactions", []string{"Write"}, "transactional-id", "prefixed", prefix},
	}
}

// checkOthers returns an error if a plan's permissions would grant access to another app's topics.
func checkOthers(ctx context.Context, s *command.Session, m *deploy.Manifest) error {
	if err := plantopic.CheckNeighbours(ctx, s.Client, m); err != nil {
		return err
	}
	return catalog.CheckOwners(ctx, s.Client, m)
}

// grant adds the permissions for a plan to the cluster.
func grant(ctx context.Context, s *command.Session, m *deploy.Manifest, principal string, also others) error {
	if err := checkOthers(ctx, s, m); err != nil {
		return err
	}
	var all []metadata.ACL
	for _, p := range permissionsOf(m, also) {
		flags := command.ACLFlags{Principals: []string{principal}, Operations: p.Operations, Prefixed: p.Pattern == "prefixed", Names: map[string]*[]string{p.Type: &p.Names}}
		acls, err := flags.ACLs()
		if err != nil {
			return err
		}
		all = append(all, acls...)
	}
	return command.AddACLs(ctx, s, all)
}

// printPermissions prints the permissions for a plan.
func printPermissions(s *command.Session, m *deploy.Manifest, principal string, also others) error {
	permissions := permissionsOf(m, also)
	if s.JSON {
		return command.WriteJSON(s.Out, permissions)
	}
	prefix := "kafka-acls.sh --bootstrap-server " + strings.Join(s.Cluster.Bootstrap, ",")
	if s.Cluster.File != "" {
		prefix += " --command-config " + quote(s.Cluster.File)
	}
	for _, p := range permissions {
		fmt.Fprintf(s.Out, "# %s\n%s --add --allow-principal %s", p.Purpose, prefix, quote(principal))
		for _, operation := range p.Operations {
			fmt.Fprint(s.Out, " --operation ", operation)
		}
		if p.Pattern != "literal" {
			fmt.Fprint(s.Out, " --resource-pattern-type ", p.Pattern)
		}
		for _, name := range p.Names {
			fmt.Fprint(s.Out, " --", p.Type)
			if p.Type != "cluster" { // --cluster takes no name
				fmt.Fprint(s.Out, " ", name)
			}
		}
		fmt.Fprintln(s.Out)
	}
	return nil
}

// quote quotes an argument for a shell, if that is necessary.
func quote(argument string) string {
	if strings.ContainsFunc(argument, func(r rune) bool {
		letter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		digit := r >= '0' && r <= '9'
		return !(letter || digit || strings.ContainsRune("-_./:=,@+", r))
	}) {
		return "'" + strings.ReplaceAll(argument, "'", `'\''`) + "'"
	}
	return argument
}
