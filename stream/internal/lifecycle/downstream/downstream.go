// Package downstream keeps a reset, a restore or a deploy from making other apps count results twice, and the first two
// from repeating calls.
//
// It reads the manifests of the cluster's apps, and follows the repeated results from app to app until an operator
// accumulates them; see [deploy.Description.FollowRepeats]. It can't see other Kafka consumers, or apps whose plan topics the
// client may not describe.
package downstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// concurrentReads limits how many manifests are read at once.
const concurrentReads = 8

// Rewrite describes an operation that writes results again.
type Rewrite struct {
	App    string
	Topics []string
	// Callers names the operators that will repeat their calls.
	Callers []string
	// Accepted lists the apps and operators in which the user accepts duplicates.
	Accepted []string
}

// TopicsAmong returns the topics' names from a list of outputs such as "topic totals" and "sink orders".
func TopicsAmong(outputs []string) (topics []string) {
	for _, output := range outputs {
		if topic, isTopic := strings.CutPrefix(output, "topic "); isTopic {
			topics = append(topics, topic)
		}
	}
	return topics
}

// Finding is an app that a [Rewrite] may harm.
type Finding struct {
	// What describes the harm, and Topic is the first of the rewritten topics that can cause it.
	What, Topic string
	// Accept is the way to go ahead anyway. It is nil if the finding is only a warning.
	Accept *deploy.Choice
}

// Check returns an error if a command must not carry out the rewrite, and otherwise the warnings. remedy says how the
// user can avoid the duplicates.
func (r Rewrite) Check(ctx context.Context, c *client.Client, remedy string) (warnings []string, err error) {
	found, err := r.Find(ctx, c)
	if err != nil {
		return nil, err
	}
	var refusals []error
	for _, name := range r.Callers {
		what := fmt.Sprintf("operator %q will repeat its calls", name)
		if slices.Contains(r.Accepted, name) {
			warnings = append(warnings, what+", which you have accepted")
		} else {
			refusals = append(refusals, fmt.Errorf("%s: to avoid that, deploy the program that you want instead, because a deploy repeats no calls; "+
				"to go ahead anyway, add --accept-duplicates-in %s (Config.AcceptDuplicatesIn)", what, printable.Arg(name)))
		}
	}
	for _, f := range found {
		if f.Accept == nil {
			warnings = append(warnings, f.What)
		} else {
			refusals = append(refusals, fmt.Errorf("%s: %s; %s", f.What, remedy, f.Accept))
		}
	}
	return warnings, errors.Join(refusals...)
}

// Find returns one finding for each app that would count results twice, or that it can't check. It sends no request
// if there are no topics.
func (r Rewrite) Find(ctx context.Context, c *client.Client) (found []Finding, err error) {
	if len(r.Topics) == 0 {
		return nil, nil
	}
	others, err := readOthers(ctx, c, r.App)
	if err != nil {
		return nil, fmt.Errorf("look for apps that read the outputs: %w", err)
	}
	reached := map[string][]string{}
	for _, topic := range r.Topics {
		reached[topic] = reachedTopics([]string{topic}, others)
	}
	all := reachedTopics(r.Topics, others)
	for _, other := range others {
		if other.unreadable != nil {
			what := fmt.Sprintf("can't check whether app %q would count repeated results twice: %v", other.id, other.unreadable)
			found = append(found, Finding{What: what, Topic: r.Topics[0]})
		}
		cause := slices.IndexFunc(r.Topics, func(topic string) bool { return other.harmFrom(reached[topic]) != "" })
		if cause < 0 {
			continue
		}
		f := Finding{What: other.harmFrom(all), Topic: r.Topics[cause]}
		if slices.Contains(r.Accepted, other.id) {
			f.What += ", which you have accepted"
		} else {
			consent := deploy.Command("add %s (Config.AcceptDuplicatesIn)", "--accept-duplicates-in "+other.id)
			f.Accept = new(consent.To("go ahead anyway", deploy.LosesSomeData))
		}
		found = append(found, f)
	}
	return found, nil
}

// app is what the cluster says about another app. At most one of the fields after id is set.
type app struct {
	id       string
	manifest *deploy.Manifest
	// rereads is set if a reset has forgotten the app's program. It lists the topics that fed state and still have records.
	rereads []string
	// unreadable is set if the client lacks a permission, or if a later release has written the manifest.
	unreadable error
}

// reachedTopics returns the given topics, and those to which some apps pass their records on.
func reachedTopics(first []string, apps []*app) []string {
	var followers []func(string) deploy.Repeats
	for _, a := range apps {
		followers = append(followers, a.followRepeats())
	}
	return walk.From(first, func(topic string) (outputs []string) {
		for _, follow := range followers {
			outputs = append(outputs, follow(topic).PassedOn...)
		}
		return outputs
	})
}

func (a *app) followRepeats() func(topic string) deploy.Repeats {
	return cmp.Or(a.manifest, &deploy.Manifest{}).FollowRepeats()
}

// harmFrom describes what repeated records in some topics would do to the app, or returns "".
func (a *app) harmFrom(topics []string) string {
	var harms []string
	follow := a.followRepeats()
	for _, topic := range topics {
		if slices.Contains(a.rereads, topic) {
			harms = append(harms, fmt.Sprintf("topic %s would receive results again, and app %q, which was reset, would compute its state from both copies", topic, a.id))
		}
		if counters := follow(topic).Counters; len(counters) > 0 {
			harms = append(harms, fmt.Sprintf("topic %s would receive results again, and app %q would count them twice in %s", topic, a.id, strings.Join(counters, " and ")))
		}
	}
	return strings.Join(harms, "; ")
}

// readOthers returns all apps that the client may see, except for rebuilds and the app with the ID own.
func readOthers(ctx context.Context, c *client.Client, own string) (others []*app, err error) {
	topics, err := c.Topics(ctx)
	if err != nil {
		return nil, err
	}
	reading, ctx := errgroup.WithContext(client.WithScope(ctx, nil)) // no stored data of the app chooses these plans
	reading.SetLimit(concurrentReads)
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		id, hasSuffix := plan.AppOfPlan(name)
		isPlan := hasSuffix && len(topics[name].Partitions) == 1
		if _, isRebuild := plan.RebuildOwner(id); !isPlan || isRebuild || id == own {
			continue
		}
		other := &app{id: id}
		others = append(others, other)
		reading.Go(func() error {
			switch err := other.read(ctx, c); {
			case errors.Is(err, client.ErrNotAuthorized), errors.Is(err, deploy.ErrManifest):
				other.unreadable = err
			case err != nil:
				return fmt.Errorf("app %q: %w", id, err)
			}
			return nil
		})
	}
	return others, reading.Wait()
}

func (a *app) read(ctx context.Context, c *client.Client) error {
	record, err := plantopic.NewLog(c, a.id).Read(ctx)
	if err != nil || record.Operation.Kind == transition.Move {
		return err
	}
	a.manifest, err = plantopic.ManifestOf(record)
	if err != nil || a.manifest != nil || record.Generation == 0 {
		return err
	}
	a.rereads, err = rereadTopics(ctx, c, a.id)
	return err
}

// rereadTopics returns [app.rereads].
func rereadTopics(ctx context.Context, c *client.Client, id string) (topics []string, err error) {
	fetched, err := c.CommittedSoFar(ctx, id, nil)
	if err != nil {
		return nil, err
	}
	for topic, commits := range plantopic.SalvageOffsets(fetched).ByTopic() {
		if !commits[0].Checkpoint.Reset.FedState {
			continue
		}
		written, err := plantopic.FirstWritten(ctx, c, id, []string{topic})
		if err != nil {
			return nil, err
		}
		if written != "" {
			topics = append(topics, topic)
		}
	}
	return topics, nil
}
