package console

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/engine/status"
)

const (
	// maxAppProblems limits the problems of one process, which can report anything.
	maxAppProblems = 200
	// overviewProblems and listedProblems are the numbers of problems of apps on the overview and below the list of apps.
	overviewProblems, listedProblems = 10, 100
)

// addUpProblems sets the problems of the app from those of its processes.
func (a *app) addUpProblems() {
	var all []status.Problem
	for _, p := range a.answering() {
		all = append(all, p.status.Problems[:min(len(p.status.Problems), maxAppProblems)]...)
	}
	for i := range all {
		if a.Access == seeTasks && all[i].Subject != "" {
			all[i].Subject = "(hidden)"
		}
	}
	a.reported = status.Explain(all)
	a.ProblemCount = len(a.problems())
}

// absence says how bad it is that an app has no process.
type absence int

const (
	harmless absence = iota // it has one, or nothing has waited for long
	awaited                 // records wait
	missed                  // more and more records wait, and it is not known to have been stopped on purpose
	crashed
)

// deployTime is how long an app may have no process after a regular stop.
const deployTime = time.Minute

// absenceOf judges an app without processes. One that has no plan cannot say how it has ended, so the age of its lag has to do.
func (s *session) absenceOf(ctx context.Context, g groupRow, hasPlan bool) (absence, error) {
	intent := plantopic.NoIntent
	since := time.Time{}
	var err error
	if hasPlan {
		intent, since, err = plantopic.ReadIntent(ctx, s.client, g.Name)
	}
	switch lag, written := float64(orZero(g.Lag)), orZero(g.Written); {
	case intent == plantopic.Running:
		return crashed, err
	case lag == 0, time.Since(since) < deployTime:
		return harmless, err
	case intent == plantopic.Stopped, written == 0:
		return awaited, err
	case lag < written*deployTime.Seconds():
		return harmless, err
	}
	return missed, err
}

// problems returns what is wrong with the app.
func (a *app) problems() (problems []problem) {
	if a.absence != harmless {
		p := problem{Severity: warning, App: a.App, Title: "It is not running and is " + count(a.lag, "record") + " behind",
			Action: "Start it. If it has failed, the end of its log has the reason.", Link: link("apps", a.App), LinkText: "Show the app"}
		if a.absence >= missed {
			p.Severity = critical
		}
		if a.absence == crashed {
			p.Title = "Its last process has failed, was killed or has lost the cluster"
			p.Action = "The end of its log has the reason. If there is none, check whether it has run out of memory. " +
				"If it still runs, check that it reaches the brokers. Otherwise start it again."
		}
		return []problem{p}
	}
	if silent := len(a.processes) - len(a.answering()); silent > 0 && a.lagging { // only a process can tell a replay from a stall
		problems = append(problems, problem{Severity: warning, App: a.App, Title: "It is " + count(a.lag, "record") + " behind, and not all of its processes answer",
			Action: "Read their logs. The console needs their query ports to find the reason.", Link: link("apps", a.App, "tasks"), LinkText: "Show tasks"})
	}
	for _, p := range a.reported {
		shown := problem{Severity: p.Severity, App: a.App, Kind: p.Kind, Title: p.Title, Detail: fmt.Sprintf("%.500s", p.Detail), Ending: p.Ending, Action: p.Next}
		shown.Link, shown.LinkText = a.pageOf(p)
		problems = append(problems, shown)
	}
	return append(problems, a.rebuildProblems()...)
}

// aboutTopics has the kinds of problems whose subject is a topic, although its source can have the same name.
var aboutTopics = []string{
	status.DeadLetters, status.UncountedDeadLetters, status.MissingTopic, status.LostRecords, status.OutOfOrder, status.StuckInput,
	status.FallingBehind, status.MisplacedKeys, status.ExpiredResults, status.MissedDeletions,
}

// pageOf returns the page that shows the most about a problem, and the text of its link.
func (a *app) pageOf(p status.Problem) (path, text string) {
	switch {
	case p.Subject == "" || a.Access == seeTasks:
		return link("apps", a.App, "tasks"), "Show tasks"
	case p.Kind == status.DeadLetters && a.Access == seeRecords:
		return link("apps", a.App, "dead-letters"), "Show dead letters"
	case slices.Contains(a.EntityNames, p.Subject):
		return link("apps", a.App, "entities", p.Subject), "Show the entity"
	case p.Kind == status.FailingSource, p.Kind == status.SourceWarning:
		for _, o := range a.graph.Operators {
			if orZero(o.Feed).Source == p.Subject {
				return link("apps", a.App, "operators", o.Name), "Show the source"
			}
		}
		return link("apps", a.App), "Show the app"
	case p.Kind == status.StuckSink:
		return link("apps", a.App, "operators", p.Subject), "Show the sink"
	case slices.Contains(aboutTopics, p.Kind), a.graph.Operator(p.Subject) == nil:
		return link("apps", a.App), "Show the app"
	}
	return link("apps", a.App, "operators", p.Subject), "Show the operator"
}

// problemsAt returns the problems for the page of the app with this path. They neither name the app nor lead to that page.
func (a *app) problemsAt(path string, others bool) []problem {
	problems := slices.DeleteFunc(a.problems(), func(p problem) bool { return !others && p.Link != path })
	for i := range problems {
		problems[i].App = ""
		if problems[i].Link == path {
			problems[i].Link = ""
		}
	}
	return bySeverity(problems, a.gaps())
}

// appProblems returns the worst problems of all apps, and a link to the others.
func appProblems(apps []appRow, most int) (problems []problem) {
	for _, row := range apps {
		problems = append(problems, row.Problems...)
	}
	problems = bySeverity(problems)
	if len(problems) > most {
		more := problem{Severity: problems[most].Severity, Title: "Apps have " + count(len(problems)-most, "more problem"), Action: "The page of each app lists all of its own."}
		if most < listedProblems {
			more.Link = "/apps"
			more.LinkText = "Show apps"
		}
		return append(problems[:most], more)
	}
	return problems
}
