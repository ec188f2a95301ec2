# Prometheus alert rules for stream apps. Add this file to rule_files. It needs Prometheus 2.42 or later.
#
# The first two rules alert on the problems that /health, the console and "leat app describe" show. Use the labels "kind" and
# "subject" to route or silence one problem. The other two rules detect processes that are down or keep crashing.
groups:
  - name: leat-apps
    rules:
      - alert: LeatAppFailing
        expr: max by (app, kind, subject) (leat_stream_problem{severity="critical"})
        for: 2m
        keep_firing_for: 5m # a restarted process needs time to find the problem again
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }} is failing: {{ $labels.kind }} {{ $labels.subject }}"
          description: "Run `leat app describe {{ $labels.app }}` or open the console for the details and the next step."
          runbook_url: "https://github.com/leatlog/leat/blob/main/docs/operations/problems.md#{{ $labels.kind }}"
      - alert: LeatAppWarning
        expr: max by (app, kind, subject) (leat_stream_problem{severity="warning"})
        for: 2m
        keep_firing_for: 5m # a restarted process needs time to find the problem again
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }} needs attention: {{ $labels.kind }} {{ $labels.subject }}"
          description: "Run `leat app describe {{ $labels.app }}` or open the console for the details and the next step."
          runbook_url: "https://github.com/leatlog/leat/blob/main/docs/operations/problems.md#{{ $labels.kind }}"
      # This alert resolves after a day, even if the app is still down. For an app that must always run, add a rule with
      # absent(leat_stream_start_time_seconds{app="NAME"}).
      - alert: LeatAppDown # ignores rebuilds, which exit when they finish
        expr: >-
          max by (app) (last_over_time(leat_stream_start_time_seconds{app!~".+-rebuild-[0-9a-f]{8}"}[1d]))
          unless on (app) leat_stream_start_time_seconds
        for: 2m
        keep_firing_for: 3m # a crash-looping process is still scraped occasionally
        labels:
          severity: critical
          kind: down
        annotations:
          summary: "App {{ $labels.app }} has no process that Prometheus can reach"
          description: "`leat app describe {{ $labels.app }}` shows whether the app crashed or was stopped. If you stopped it on purpose, silence this alert for a day."
          runbook_url: "https://github.com/leatlog/leat/blob/main/docs/operations/problems.md#down"
      - alert: LeatAppRestarts
        expr: max by (app) (changes(leat_stream_start_after_crash_time_seconds[30m])) >= 2
        labels:
          severity: critical
          kind: app-restarts
        annotations:
          summary: "App {{ $labels.app }} has a process that crashed at least three times in half an hour"
          description: "Look for the reason at the end of the previous process's log. If there is none, check whether it ran out of memory."
          runbook_url: "https://github.com/leatlog/leat/blob/main/docs/operations/problems.md#app-restarts"
