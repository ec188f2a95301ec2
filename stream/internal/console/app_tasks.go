package console

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/health/apphealth"
	"github.com/leatlog/leat/stream/internal/health/status"
)

type tasksData struct {
	appHead
	listing
	Problems  []problem    `json:"problems"`
	Processes []processRow `json:"processes"`
	Tasks     []taskRow    `json:"tasks"`
}

type taskRow struct {
	status.Task
	Process     string `json:"process"`
	ProcessName string `json:"-"`
}

func tasksPage(ctx context.Context, r *request, a *app) (any, error) {
	d := tasksData{appHead: a.appHead, Processes: []processRow{}, Problems: a.problemsAt(link("apps", a.App, "tasks"), true)}
	var rows []taskRow
	for _, p := range a.facts.Members() {
		process := newProcessRow(p)
		if p.Role == status.Serving {
			for _, t := range tasksOf(p) {
				rows = append(rows, taskRow{t, p.ID, process.Name()})
			}
		} else {
			process.State = string(p.Role)
		}
		d.Processes = append(d.Processes, process)
	}
	urgency := func(t taskRow) int {
		return slices.Index([]string{status.TaskCorrecting, status.TaskRestoring, status.TaskFailing}, t.State)
	}
	slices.SortStableFunc(rows, func(a, b taskRow) int {
		subA, _, _ := strings.Cut(a.ID, "_")
		subB, _, _ := strings.Cut(b.ID, "_")
		return cmp.Or(urgency(b)-urgency(a), len(subA)-len(subB), cmp.Compare(subA, subB), len(a.ID)-len(b.ID), cmp.Compare(a.ID, b.ID), cmp.Compare(a.State, b.State))
	})
	d.Tasks, d.listing = paginate(r, rows)
	return d, nil
}

// tasksOf returns the tasks that a process reports. If the process didn't respond, it falls back to the group
// assignment.
func tasksOf(p apphealth.Process) (tasks []status.Task) {
	if p.Status != nil {
		return p.Status.Tasks
	}
	for state, ids := range map[string][]string{"assigned": p.Tasks, status.TaskStandby: p.Standbys} {
		for _, id := range ids {
			tasks = append(tasks, status.Task{ID: id, State: state, Lag: -1, PendingCalls: -1})
		}
	}
	return tasks
}
