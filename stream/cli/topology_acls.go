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
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/process/member"
)

func topologyACLs(c *command.Connection) *cobra.Command {
	var app, file string
	var g grant
	cmd := &cobra.Command{
		Use:   "acls",
		Short: "Print or grant the permissions that an app needs",
		Long: `Print the permissions (ACLs) that an app needs, as commands for Apache Kafka's kafka-acls.sh, or add them with --apply.

An app owns the topics, groups and transactional IDs that begin with its ID and a hyphen. With --app, the command covers only
those. With --file, it also covers the inputs, outputs and entities of an exported plan, so run it again when you add one.
Vaults aren't part of a plan, so name them with --vault. The command never uses the app's plan in the cluster, because the
app's own user can write that.

If another Leat app writes one of the inputs, name it with --upstream. The app can then wait for it. The grant reveals that
app's plan and offsets, but none of its records. The command points out the upstream apps that it finds.

If the app's names overlap with those of other apps or users, the command lists the overlaps, and --apply needs your consent
for each. Without --apply it only warns, and it skips the check if it can't reach the cluster.

Clusters older than Kafka 2.8 also need --operation IdempotentWrite --cluster.`,
		Example: `  leat topology acls --file plan.json --principal User:orders
  leat topology acls --file plan.json --principal User:orders --command-config admin.properties --apply`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			g.program = &manifest.Manifest{Description: manifest.Description{App: app}}
			switch {
			case g.principal == "":
				err = errors.New("--principal is missing: pass the principal that the app logs in as, such as User:orders")
			case file != "":
				g.program, err = readPlan(file, app)
			case app == "":
				err = errors.New("--file is missing: pass an exported plan, or pass the app's ID with --app to cover only its own names")
			default:
				g.notes = append(g.notes, "this covers only the app's own names: for its inputs, outputs and entities, pass its plan with --file")
			}
			if err != nil {
				return err
			}
			return g.run(c, cmd)
		},
	}
	f := cmd.Flags()
	f.StringVar(&app, "app", "", "`ID` of the app")
	f.StringVar(&file, "file", "", "use the exported plan in `FILE`")
	f.StringVar(&g.principal, "principal", "", "`USER` that the app logs in as, such as User:orders")
	f.BoolVar(&g.apply, "apply", false, "add the permissions to the cluster instead of printing commands")
	f.StringArrayVar(&g.accepted, "accept-overlap", nil, "grant the permissions although they overlap with the app, topic, group or user `NAME`; may be repeated")
	f.StringSliceVar(&g.write, "write", nil, "`TOPIC` that the program also writes outside its topology, for example with stream.NewWriter; may be repeated")
	f.StringSliceVar(&g.read, "read", nil, "`TOPIC` that the program also reads outside its topology, for example with stream.Read; may be repeated")
	f.StringSliceVar(&g.vaults, "vault", nil, "`TOPIC` that the program passes to personal.OpenVault; may be repeated")
	f.StringSliceVar(&g.upstream, "upstream", nil, "`ID` of an app that writes one of the inputs, directly or through further apps; may be repeated")
	return cmd
}

// grant is one run of `leat topology acls`.
type grant struct {
	// program comes from the operator's arguments or exported plan, and never from the cluster.
	program                       *manifest.Manifest
	principal                     string
	write, read, vaults, accepted []string
	upstream                      []string
	apply                         bool
	// notes tell the operator what the command has left out.
	notes []string
}

// permission allows one use of some resources.
type permission struct {
	*manifest.Use
	Pattern string   `json:"pattern"` // literal or prefixed
	Names   []string `json:"names"`
}

// resources returns what the operator has named: the program's resources, and the topics in --read, --write and --vault.
func (g *grant) resources() []manifest.Resource {
	all := g.program.Resources()
	for _, topic := range g.read {
		all = append(all, manifest.Resource{Use: manifest.Inputs, Name: topic})
	}
	for _, topic := range g.write {
		all = append(all, manifest.Resource{Use: manifest.Outputs, Name: topic})
	}
	for _, topic := range g.vaults {
		all = append(all, manifest.VaultResources(topic)...)
	}
	return all
}

// permissions returns the permissions for the app's own names, followed by those for the named resources. It lists a resource even
// if the app owns its name, so that the operator sees everything that the plan has asked for.
func (g *grant) permissions() ([]permission, error) {
	app := g.program.App
	if err := member.CheckAppID(app); err != nil {
		return nil, err
	}
	all := []permission{
		{manifest.OwnTopics, "prefixed", []string{plan.OwnName(app)}},
		{manifest.OwnGroups, "literal", []string{app}},
		{manifest.OwnGroups, "prefixed", []string{plan.OwnName(app)}},
		{manifest.OwnTransactions, "prefixed", []string{plan.OwnName(app), plan.TransactionalID(app, "")}},
	}
	for _, r := range g.resources() {
		if err := metadata.ValidateTopicName(r.Name); err != nil { // the other kinds of names are built from the same characters
			return nil, fmt.Errorf("can't allow the app to %s: %w: correct the name in the program or in the arguments", r.Purpose, err)
		}
		if i := slices.IndexFunc(all, func(p permission) bool { return p.Use == r.Use }); i >= 0 {
			all[i].Names = append(all[i].Names, r.Name)
		} else {
			all = append(all, permission{r.Use, "literal", []string{r.Name}})
		}
	}
	return all, nil
}

// aclsFor returns the ACLs that give some permissions to the principal.
func (g *grant) aclsFor(permissions []permission) (acls []metadata.ACL, err error) {
	for _, p := range permissions {
		flags := command.ACLFlags{
			Principals: []string{g.principal}, Operations: p.Operations, Prefixed: p.Pattern == "prefixed", Names: map[string]*[]string{p.Type: &p.Names},
		}
		more, err := flags.ACLs()
		if err != nil {
			return nil, err
		}
		acls = append(acls, more...)
	}
	return acls, nil
}

// run checks the permissions against the cluster, and then adds or prints them.
func (g *grant) run(c *command.Connection, cmd *cobra.Command) error {
	permissions, err := g.permissions()
	if err != nil {
		return err
	}
	acls, err := g.aclsFor(permissions)
	if err != nil {
		return err
	}
	if err := c.Resolve(); err != nil {
		return err
	}
	isConnected := false
	err = c.Run(cmd, func(ctx context.Context, s *command.Session) error {
		isConnected = true
		if err := errors.Join(plantopic.CheckNeighbours(ctx, s.Client, g.program), catalog.CheckOwners(ctx, s.Client, g.program)); err != nil {
			return err
		}
		refusal := g.checkOverlaps(ctx, s, acls)
		watching, err := g.upstreamPermissions(ctx, s) // these overlap with other apps on purpose
		if err != nil {
			return err
		}
		if !g.apply {
			return g.print(s, slices.Concat(permissions, watching), refusal)
		} else if refusal != nil {
			return refusal
		}
		for _, note := range g.notes {
			s.Warn("%s", note)
		}
		more, err := g.aclsFor(watching)
		if err != nil {
			return err
		}
		return command.AddACLs(ctx, s, slices.Concat(acls, more))
	})
	if err != nil && !isConnected && !g.apply && len(g.upstream) == 0 { // only the cluster knows an upstream app's inputs
		g.notes = append(g.notes, "the cluster wasn't checked for other apps and topics with the app's prefix: "+err.Error())
		return g.print(c.Offline(cmd), permissions, nil)
	}
	return err
}

// print prints the permissions as a script or as JSON. refusal says why --apply wouldn't add them, or is nil.
func (g *grant) print(s *command.Session, permissions []permission, refusal error) error {
	if refusal != nil { // nobody may read the script before it runs
		fmt.Fprintln(s.Cmd.ErrOrStderr(), "warning: --apply would be refused:", command.Plain(refusal))
	}
	if s.JSON {
		return command.WriteJSON(s.Out, permissions)
	}
	for _, note := range g.notes {
		fmt.Fprintln(s.Out, "# note:", printable.String(note))
	}
	prefix := "kafka-acls.sh --bootstrap-server " + printable.Arg(strings.Join(s.Cluster.Bootstrap, ","))
	if s.Cluster.File != "" {
		prefix += " --command-config " + printable.Arg(s.Cluster.File)
	}
	for _, p := range permissions {
		fmt.Fprintf(s.Out, "# %s\n%s --add --allow-principal %s", p.Purpose, prefix, printable.Arg(g.principal))
		fmt.Fprint(s.Out, " --operation ", strings.Join(p.Operations, " --operation "))
		if p.Pattern != "literal" {
			fmt.Fprint(s.Out, " --resource-pattern-type ", p.Pattern)
		}
		for _, name := range p.Names {
			fmt.Fprint(s.Out, " --", p.Type)
			if p.Type != "cluster" { // --cluster takes no name
				fmt.Fprint(s.Out, " ", printable.Arg(name))
			}
		}
		fmt.Fprintln(s.Out)
	}
	return nil
}
