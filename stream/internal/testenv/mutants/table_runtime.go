package main

// runtimeMutants are bugs in stores, workers, deploys and entities.
var runtimeMutants = []mutant{
	{
		name:     "bare-clock",
		bug:      "Deadlines follow the wall clock without waiting for earlier input.",
		caughtBy: test{pkg: "stream/internal/testenv/generate", name: "TestClockPrograms"},
		edits: []edit{{
			file: "stream/internal/engine/task/clock.go",
			old:  "clock := c.t.clock.Clock",
			new:  "$old; if $bug { clock.Proven = c.t.cfg.WallTime() }",
		}},
	},
	{
		name:     "clock-ignores-upstream",
		bug:      "A task's clock waits for its own partitions, but not for the tasks upstream.",
		caughtBy: test{pkg: "stream/internal/testenv/generate", name: "TestClockPrograms"},
		edits: []edit{{
			file: "stream/internal/engine/progress/tracker.go",
			old:  "t.beforeClock = p.BeforeClock(app, sub)",
			new:  "$old; if $bug { t.beforeClock = nil }",
		}},
	},
	{
		name:     "idleness-passes-clock-timer",
		bug:      "A window closes because an upstream task is idle, although that task has an earlier timer on the clock.",
		caughtBy: test{pkg: "stream/internal/testenv/generate", name: "TestClockPrograms"},
		edits: []edit{{
			file: "stream/internal/engine/progress/written.go",
			old:  "own[i].Due = plan.EarlierDue(own[i].Due, timers.Due)",
			new:  "if !$bug { $old }",
		}},
	},
	{
		name:     "clock-ignores-records",
		bug:      "A deadline takes effect after a backlog, instead of at its place among the records.",
		caughtBy: test{pkg: "stream/internal/testenv/generate", name: "TestClockPrograms"},
		edits: []edit{{
			file: "stream/internal/engine/task/clock.go",
			old:  "c.Reached = time",
			new:  "if !$bug { $old }",
		}},
	},
	{
		name:     "timeout-by-bare-clock",
		bug:      "An entity's timeout doesn't wait for input that is upstream in the app.",
		caughtBy: test{pkg: "stream/eventsource", name: "TestTimeoutsWaitForInputUpstream"},
		edits: []edit{{
			file: "stream/eventsource/agent.go",
			old:  "proven := max(0, a.ctx.Clock().Proven+a.lead)",
			new:  "$old; if $bug { proven = now }",
		}},
	},
	{
		name:     "store-checkpoint-ahead",
		bug:      "A store's checkpoint is one record ahead of its contents.",
		caughtBy: test{pkg: "internal/state/changelog", name: "TestStoreEqualsItsChangelog"},
		edits: []edit{{
			file: "internal/state/changelog/store.go",
			old:  "s.written = 0\n\t\t}",
			new:  "$old; if $bug { s.position.Offset++ }",
		}},
	},
	{
		name:     "aborted-writes-kept",
		bug:      "A store applies what an aborted transaction wrote.",
		caughtBy: test{pkg: "internal/state/changelog", name: "TestCrashAtEachStepRestoresWhatWasCommitted", flag: "-rapid.nofailfile"},
		edits: []edit{{
			file: "internal/state/changelog/rows.go",
			old:  "s.unlogged = false\n\ts.overlay.reset()",
			new:  "s.unlogged = false; if !$bug { s.overlay.reset() }",
		}},
	},
	{
		name:     "stores-applied-early",
		bug:      "A worker applies writes to its stores before their transaction has ended.",
		caughtBy: simulator{kind: onlyApp, seeds: 100},
		edits: []edit{{
			file: "stream/internal/engine/worker/commit.go",
			old:  "w.flush(t); err != nil {\n\t\t\treturn t.blame(err)\n\t\t}",
			new:  "$old; if $bug { for _, s := range t.Stores { _ = s.Commit() } }",
		}},
	},
	{
		name:     "no-rewind-after-abort",
		bug:      "After a transaction aborts, the tasks that didn't fail carry on instead of rewinding to their committed offsets.",
		caughtBy: simulator{kind: onlyApp, seeds: 30},
		edits: []edit{{
			file: "stream/internal/engine/worker/task.go",
			old:  "rewind() error {",
			new:  "$old if $bug && t.phase == running && t.worker.recoveries[t.ID] == nil { t.Operators.WriteTo(t.connect()); return nil }",
		}},
	},
	{
		name:     "revoked-task-commits",
		bug:      "A task that has moved to another process keeps running, and commits in the new generation.",
		caughtBy: simulator{kind: onlyApp, seeds: 30},
		edits: []edit{{
			file: "stream/internal/engine/worker/worker.go",
			old:  "w.closeTasks(leaves, err == nil)",
			new:  "if !$bug { $old }",
		}},
	},
	{
		name:     "left-task-not-aborted",
		bug:      "When a task closes without committing, the shared transaction isn't aborted, so the other tasks commit its output.",
		caughtBy: simulator{kind: onlyApp, seeds: 100},
		edits: []edit{{
			file: "stream/internal/engine/worker/worker.go",
			old:  "leaves(t) && t.Dirty()",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "restore-trusts-end",
		bug:      "A restore stops at the end offset that a broker reports, even though the last commit wrote beyond it.",
		caughtBy: simulator{kind: onlyApp, seeds: 100},
		edits: []edit{{
			file: "stream/internal/engine/worker/changelog_ends.go",
			old:  "newest := int64(-1)",
			new:  "if $bug { return nil }; $old",
		}},
	},
	{
		name:     "greatest-watermark",
		bug:      "Watermarks are combined by taking the maximum instead of the minimum.",
		caughtBy: simulator{kind: onlyApp, seeds: 200},
		edits: []edit{{
			file: "internal/plan/watermark/minimum.go",
			old:  "m.value = plan.Watermark{Time: max(m.value.Time, least)",
			new:  "if $bug { least = w.Time }; $old",
		}},
	},
	{
		name:     "stall-needs-an-error",
		bug:      "A process doesn't report a stalled task unless the task has also returned an error.",
		caughtBy: simulator{kind: onlyApp, seeds: 30},
		edits: []edit{{
			file: "stream/internal/health/symptom/stalls.go",
			old:  "case explained[q.Task]",
			new:  "$old, $bug && q.Place != InFailure",
		}},
	},
	{
		name:     "unfenced-commit",
		bug:      "An operation commits even if it has been abandoned in the meantime.",
		caughtBy: test{pkg: "stream/internal/lifecycle/transition", name: "TestFaultAtEveryStep"},
		edits: []edit{{
			file: "stream/internal/lifecycle/transition/record.go",
			old:  "r.Generation++",
			new:  "if $bug { current, _ := log.Read(ctx); r.Revision = current.Revision }; $old",
		}},
	},
	{
		name:     "previous-outcomes-ignored",
		bug:      "An entity searches only its newest generation of remembered command outcomes, so it can execute a retried command twice.",
		caughtBy: simulator{kind: withBank, seeds: 30},
		edits: []edit{{
			file: "stream/eventsource/outcomes.go",
			old:  "o.store.Get(nil, outcomeKey(window, key, id))",
			new:  "$old; if $bug && window != o.current { found = false }",
		}},
	},
	{
		name:     "expired-command-decided",
		bug:      "An entity handles a command so old that its earlier outcome may have been forgotten.",
		caughtBy: simulator{kind: withBank, seeds: 30},
		edits: []edit{{
			file: "stream/eventsource/operator.go",
			old:  "h.remember.expired(r.Time)",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "reply-before-commit",
		bug:      "A worker sends its direct replies before it commits their transaction.",
		caughtBy: simulator{kind: withBank, seeds: 10},
		edits: []edit{{
			file: "stream/internal/engine/worker/commit.go",
			old:  `w.failpoint("after offsets")`,
			new:  "if $bug { w.eachRunning((*Task).sendReplies) }; $old",
		}},
	},
}
