package longevity

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/cli"
	"github.com/leatlog/leat/topology"
)

// Every life runs on a secured cluster. The app's user has only the permissions that `leat topology acls` has printed, and
// gets more only when a program uses something new outside the app's prefix. So each life also checks that a new store,
// repartition, sink or rebuild needs no grant.

// userOf returns the user of a life's app.
func userOf(seed uint64) string { return fmt.Sprint("life", seed) }

// leat runs a command as a user, and returns its output.
func (l *life) leat(user string, args ...string) string {
	l.t.Helper()
	l.say("%s runs: leat %s", user, strings.Join(args, " "))
	command := clitest.Leat{T: l.t, Addr: l.address, Commands: cli.Commands}
	return command.Run("", append(args, "--command-config", secured.Properties(l.t, user))...)
}

// grantPrefix gives the app's user what the app needs whatever its plan is.
func (l *life) grantPrefix() {
	secured.Apply(l.t, l.client, l.leat(secured.Admin, "topology", "acls", "--app", l.app, "--principal", "User:"+l.user))
}

// grantOutside gives the app's user the permissions for a plan, if the plan uses something new outside the app's prefix.
func (l *life) grantOutside(p *topology.Plan) {
	l.t.Helper()
	if len(without(l.outsideUses(p), l.granted)) > 0 {
		l.grant(p, l.export(p))
	}
}

// grant gives the app's user the permissions for a plan that has been exported to a file.
func (l *life) grant(p *topology.Plan, file string) {
	l.granted = append(l.granted, l.outsideUses(p)...)
	args := []string{"topology", "acls", "--file", file, "--principal", "User:" + l.user}
	for _, vault := range l.vaults {
		args = append(args, "--vault", vault)
	}
	secured.Apply(l.t, l.client, l.leat(secured.Admin, args...))
}

// exportedPlan is a plan with the file that export has written for it.
type exportedPlan struct {
	built *topology.Plan
	file  string
}

// keepPlanForAMove adds the current plan to l.formerPlans.
func (l *life) keepPlanForAMove() {
	built := l.build(l.program)
	l.formerPlans = append(l.formerPlans, exportedPlan{built, l.export(built)})
}

// export writes the file that --plan=export would print, and returns its path.
func (l *life) export(p *topology.Plan) string {
	l.t.Helper()
	compared, err := admin.ComparePlan(l.t.Context(), p, l.adminConfig("export"))
	l.must(err)
	exported, err := compared.Export()
	l.must(err)
	file := l.newPath("plan")
	l.must(os.WriteFile(file, exported, 0o600))
	return file
}

// outsideUses lists what a plan does with topics that the app doesn't create for itself. It deliberately doesn't use the
// description from which the grants come.
func (l *life) outsideUses(built *topology.Plan) (uses []string) {
	p := plan.Open(built).For(l.app)
	for _, topic := range l.vaults {
		uses = append(uses, "open "+topic)
	}
	for _, topic := range p.Globals {
		uses = append(uses, "read "+topic)
	}
	for _, s := range p.SubTopologies {
		for _, source := range s.Sources {
			if !source.Internal && !source.Redrive {
				uses = append(uses, "read "+source.Name)
			}
		}
		for _, sink := range s.Sinks {
			if !sink.Internal && sink.Target == nil {
				uses = append(uses, "write "+sink.Name)
			}
		}
	}
	return uses
}

func (l *life) adminConfig(name string) stream.Config {
	cfg := l.config(name, newLine(0))
	cfg.SASL = secured.Login(secured.Admin)
	return cfg
}

// operator returns the user who runs the next command. The app's user and an administrator take turns, which leaves the
// life's random numbers alone.
func (l *life) operator() string {
	l.commands++
	if l.commands%2 == 0 {
		return secured.Admin
	}
	return l.user
}

// asAdmin makes a command log in as an administrator, because it does something that the app's user may not do.
func asAdmin(run func(context.Context, stream.Config) error) func(context.Context, stream.Config) error {
	return func(ctx context.Context, cfg stream.Config) error {
		cfg.SASL = secured.Login(secured.Admin)
		return run(ctx, cfg)
	}
}

var topicsToAllow = regexp.MustCompile(`--allow-topic (\S+)`)

// namingTopics is like asAdmin for a command that uses topics in a way that the app's user may not. If the command is
// refused, the administrator checks that the listed topics belong to this life, and follows the advice.
func (l *life) namingTopics(run func(context.Context, stream.Config) error) func(context.Context, stream.Config) error {
	var allowed []string
	return asAdmin(func(ctx context.Context, cfg stream.Config) error {
		cfg.AllowTopics = allowed
		err := run(ctx, cfg)
		advice := topicsToAllow.FindStringSubmatch(fmt.Sprint(err))
		if advice == nil || allowed != nil {
			return err
		}
		l.say("refused: %v", err)
		allowed = strings.Split(advice[1], ",")
		if slices.ContainsFunc(allowed, func(topic string) bool { return !strings.HasPrefix(topic, l.prefix) }) {
			return err
		}
		cfg.AllowTopics = allowed
		return run(ctx, cfg)
	})
}

// checkDenials fails the test if a Leat broker has denied a request of the app's user.
func (l *life) checkDenials(auditFile string) {
	if denials := secured.Denials(l.t, auditFile, l.user); len(denials) > 0 {
		l.t.Errorf("the broker has denied requests of the app's user:\n%s", strings.Join(slices.Compact(denials), ""))
	}
}

// checkTopicNames fails the test if Leat has created a topic under the app's prefix that commands wouldn't recognize as the app's.
func (l *life) checkTopicNames() {
	topics, err := l.client.TopicNames(l.t.Context())
	l.must(err)
	for _, topic := range topics {
		if plan.Owns(l.app, topic) && !plan.IsCreatedName(l.app, topic) {
			l.t.Errorf("plan.IsCreatedName doesn't recognize topic %s", topic)
		}
	}
}
