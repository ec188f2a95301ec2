package query

import (
	"net/http"
	"time"

	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// maxMatch is the maximum length of a series selector, in bytes.
const maxMatch = 2000

// survey serves the combined [rollupinfo.Survey] of this process's tasks, and asks each task to start a new one.
func (q *Service) survey(w http.ResponseWriter, r *http.Request) {
	sum := &rollupinfo.Survey{}
	now := time.Now().UnixMilli()
	for _, task := range q.cfg.Monitor.Rollups()[r.FormValue("operator")] {
		if task.Survey == nil {
			continue
		}
		if part := task.Survey(now); part != nil {
			sum.Add(part)
		}
	}
	q.answer(w, http.StatusOK, sum)
}

// results answers with the rollupinfo.Results of all rollups.
func (q *Service) results(w http.ResponseWriter, r *http.Request) {
	sum := &rollupinfo.Results{}
	now := time.Now().UnixMilli()
	match := r.FormValue("match")
	if len(match) > maxMatch {
		q.refuse(w, http.StatusBadRequest, "invalid", "the selector is too long: leave out some labels")
		return
	}
	for _, tasks := range q.cfg.Monitor.Rollups() {
		for _, task := range tasks {
			if task.Results == nil {
				continue
			}
			part, err := task.Results(now, match)
			if err != nil {
				q.refuse(w, http.StatusBadRequest, "invalid", err.Error())
				return
			}
			sum.Add(part)
		}
	}
	q.answer(w, http.StatusOK, sum)
}
