# Alert rules of Prometheus for stream apps. Add this file to rule_files. It needs Prometheus 2.42 or later.
#
# There is one rule for each kind of problem that /health, the console and "leat app describe" show. apps.md says when
# each of them begins and ends. The rules after those are for what an app cannot report itself, such as that it is down.
groups:
  - name: leat-apps
    rules:
      - alert: LeatMissingTopic
        expr: max by (app, subject) (leat_stream_problem{kind="missing-topic"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Topic {{ $labels.subject }} was deleted"
          description: "Create the topic again. The app then continues by itself."
      - alert: LeatFailingTasks
        expr: max by (app, subject) (leat_stream_problem{kind="failing-tasks"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Errors have stopped tasks"
          description: "Fix the cause of the error, or give the operator a policy with `OnError`."
      - alert: LeatStoppedSource
        expr: max by (app, subject) (leat_stream_problem{kind="stopped-source"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Source {{ $labels.subject }} cannot continue from its position"
          description: "Bring the missing input back and restart the process, or start the source over with `--restart-source`. Windows and joins wait for the source."
      - alert: LeatFailingSource
        expr: max by (app, subject) (leat_stream_problem{kind="failing-source"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Source {{ $labels.subject }} cannot read"
          description: "Fix the cause of the error. The source tries again by itself, and windows and joins wait for it."
      - alert: LeatStuckProcess
        expr: max by (app, subject) (leat_stream_problem{kind="stuck-process"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: A process waits for its cluster or its group"
          description: "Check that it can reach all brokers, and look for another process that is stuck or keeps restarting. It continues by itself."
      - alert: LeatStuckTasks
        expr: max by (app, subject) (leat_stream_problem{kind="stuck-tasks"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Something blocks tasks"
          description: "If a function does not return, set timeouts for its calls and restart the process. Otherwise check the brokers and the disk."
      - alert: LeatStuckCalls
        expr: max by (app, subject) (leat_stream_problem{kind="stuck-calls"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: A call of operator {{ $labels.subject }} gets no result in tasks"
          description: "Check the system that it calls. The records wait, and the operator tries again by itself."
      - alert: LeatStuckInput
        expr: max by (app, subject) (leat_stream_problem{kind="stuck-input"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Records wait in partitions of topic {{ $labels.subject }} and are not processed"
          description: "`leat app describe` says for what they wait. If it is an open transaction, stop its producer or end it with `leat txn abort`."
      - alert: LeatStuckSink
        expr: max by (app, subject) (leat_stream_problem{kind="stuck-sink"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Sink {{ $labels.subject }} cannot write"
          description: "Check the target of the sink. Its records wait, and it tries again by itself."
      - alert: LeatPausedAfterFailures
        expr: max by (app, subject) (leat_stream_problem{kind="paused-after-failures"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has paused partitions after too many failures in a row"
          description: "Fix the cause of the error. The operator then continues by itself. To drop further records instead, restart the process."
      - alert: LeatFailingRecords
        expr: max by (app, subject) (leat_stream_problem{kind="failing-records"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has failed on records in a row"
          description: "The cause is probably a service or a format, and not the records. Fix it, and use `Temporary` or `PauseAfter` to keep such records."
      - alert: LeatLosingOperator
        expr: max by (app, subject) (leat_stream_problem{kind="losing-operator"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} loses nearly all of its input, records so far"
          description: "The other problems of the app have an example and a remedy. Usually a service refuses its calls, or a producer has changed its format, its keys or its times."
      - alert: LeatUnreadableBatch
        expr: max by (app, subject) (leat_stream_problem{kind="unreadable-batch"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: The app waits at a batch that it cannot read in partitions of topic {{ $labels.subject }}"
          description: "Repair the batch with `leat partition verify`. If no replica has its records, continue without them with `leat app skip`."
      - alert: LeatOutOfSpace
        expr: max by (app, subject) (leat_stream_problem{kind="out-of-space"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: The disk of the stores is full"
          description: "Free some space in the state directory. The tasks then continue by themselves."
      - alert: LeatSourceWarning
        expr: max by (app, subject) (leat_stream_problem{kind="source-warning"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Source {{ $labels.subject }} needs attention"
          description: "Follow the advice in the source's message. The source keeps reading."
      - alert: LeatFallingBehind
        expr: max by (app, subject) (leat_stream_problem{kind="falling-behind"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The app falls further and further behind in partitions of {{ $labels.subject }}"
          description: "The console shows which operator takes the time. Make it faster, or add workers or processes. For a sink, check its target."
      - alert: LeatStoppedOperator
        expr: max by (app, subject) (leat_stream_problem{kind="stopped-operator"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has passed on nothing of the last records"
          description: "Check whether a producer has changed its fields or keys. If the operator is meant to be quiet at times, add the problem to `Config.ExpectedProblems`."
      - alert: LeatStoppedMatches
        expr: max by (app, subject) (leat_stream_problem{kind="stopped-matches"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Join {{ $labels.subject }} has found no match for the last records"
          description: "Its results lack the other side. Check whether a producer has stopped or has changed its keys. If this is normal at times, add the problem to `Config.ExpectedProblems`."
      - alert: LeatFewerMatches
        expr: max by (app, subject) (leat_stream_problem{kind="fewer-matches"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Join {{ $labels.subject }} finds fewer matches than it used to, and has missed records"
          description: "Check whether one of the producers has changed its keys, or whether the table no longer gets new rows. If this is normal at times, add the problem to `Config.ExpectedProblems`."
      - alert: LeatMissingField
        expr: max by (app, subject) (leat_stream_problem{kind="missing-field"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The values of source {{ $labels.subject }} lack a field that they used to have"
          description: "The app computes with a zero in its place. Correct the producer, or let the type read the new field too. If the field is optional, give it the tag `omitempty`."
      - alert: LeatRejectedCommands
        expr: max by (app, subject) (leat_stream_problem{kind="rejected-commands"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Entity {{ $labels.subject }} has accepted none of the last commands of one type"
          description: "Check whether their sender or the rules of the entity have changed. If this is normal at times, add the problem to `Config.ExpectedProblems`."
      - alert: LeatRejectedCalls
        expr: max by (app, subject) (leat_stream_problem{kind="rejected-calls"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: None of the last calls of one type has succeeded in entity {{ $labels.subject }}"
          description: "Check the system that it calls, and its credentials. If this is normal at times, add the problem to `Config.ExpectedProblems`."
      - alert: LeatExpiringTimeouts
        expr: max by (app, subject) (leat_stream_problem{kind="expiring-timeouts"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Entity {{ $labels.subject }} has cancelled none of the last timeouts of one type"
          description: "What its keys wait for no longer comes in time, so check the system that sends it. If this is normal at times, add the problem to `Config.ExpectedProblems`."
      - alert: LeatRecordsWithoutValue
        expr: max by (app, subject) (leat_stream_problem{kind="records-without-value"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} gets nearly only null values, and has dropped records"
          description: "Check the producer. If it is meant to send only tombstones at times, add the problem to `Config.ExpectedProblems`."
      - alert: LeatExpiredResults
        expr: max by (app, subject) (leat_stream_problem{kind="expired-results"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Topic {{ $labels.subject }} is about to delete results of the app"
          description: "Results keep their event time, and the retention counts from that. Raise `retention.ms` of the topic with `leat topic alter`, or set `message.timestamp.type=LogAppendTime`. If they are already gone, process their input again."
      - alert: LeatMisplacedKeys
        expr: max by (app, subject) (leat_stream_problem{kind="misplaced-keys"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The keys of topic {{ $labels.subject }} are in other partitions than its join expects"
          description: "Its producers use another partitioner, so the join misses matches. Add `PartitionedBy` to its `From`, and run `leat app reset`."
      - alert: LeatSplitKeys
        expr: max by (app, subject) (leat_stream_problem{kind="split-keys"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The records of one key come in several partitions of topic {{ $labels.subject }}"
          description: "Each task has only a part of the state of such a key. A producer has changed its partitioner, or two have different ones. Add `PartitionedBy(topology.OtherHash)` to its `From`, and run `leat app reset`."
      - alert: LeatImplausibleTime
        expr: max by (app, subject) (leat_stream_problem{kind="implausible-time"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The event times of source {{ $labels.subject }} cannot be right"
          description: "Correct the function of `EventTime` or the producer. Windows and joins have used these times, so run `leat app reset` afterwards."
      - alert: LeatStuckTime
        expr: max by (app, subject) (leat_stream_problem{kind="stuck-time"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Event time stands still behind {{ $labels.subject }} in partitions"
          description: "Records arrive, but no window closes. Check `EventTime` and the clock of the producer. If a partition gets no records, lower `IdleTimeout`."
      - alert: LeatPausedTasks
        expr: max by (app, subject) (leat_stream_problem{kind="paused-tasks"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The program has paused tasks"
          description: "Call `App.Resume`, or restart the process."
      - alert: LeatOtherVersion
        expr: max by (app, subject) (leat_stream_problem{kind="other-version"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: A process waits until those of another version have left"
          description: "This is normal during a deploy. Otherwise stop the processes of one version. `leat app describe` shows those that have the tasks."
      - alert: LeatLostRecords
        expr: max by (app, subject) (leat_stream_problem{kind="lost-records"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The app could not read offsets of topic {{ $labels.subject }}"
          description: "Check the retention of the topic and the logs of the brokers. Write the records again if you still have them."
      - alert: LeatMissedDeletions
        expr: max by (app, subject) (leat_stream_problem{kind="missed-deletions"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The app may have missed deletions in topic {{ $labels.subject }}"
          description: "If keys were deleted while it was away, their rows stay in its tables and outputs. Rebuild the tables with `leat app reset`, and give the outputs new targets. Raise `delete.retention.ms` of the topic above your longest outage."
      - alert: LeatParkedMessages
        expr: max by (app, subject) (leat_stream_problem{kind="parked-messages"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Entity {{ $labels.subject }} has parked messages"
          description: "Their keys take no commands. Deploy a fix, and they continue. `leat entity parked` lists them, and `leat entity discard` gives one up."
      - alert: LeatFailingCalls
        expr: max by (app, subject) (leat_stream_problem{kind="failing-calls"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Entity {{ $labels.subject }} has failing calls"
          description: "Check the system that it calls. `leat entity parked` lists the calls, and `leat entity discard` gives one up. To ask again and again until something is ready, return that as a result and set a timeout."
      - alert: LeatDeadLetters
        expr: max by (app, subject) (leat_stream_problem{kind="dead-letters"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Topic {{ $labels.subject }} has waiting dead letters"
          description: "Fix the cause, and process them again in the console or with `leat app redrive`. Its option `--discard` removes those that come too late."
      - alert: LeatUncountedDeadLetters
        expr: max by (app, subject) (leat_stream_problem{kind="uncounted-dead-letters"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The app may not read its dead letters in topic {{ $labels.subject }}"
          description: "Allow it to read the topic, so that it can report them. `leat topology acls` prints the permissions."
      - alert: LeatSkippedRecords
        expr: max by (app, subject) (leat_stream_problem{kind="skipped-records"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has skipped records after errors"
          description: "Fix the cause of the error. Use `DeadLetter` to keep such records. If they are meant to be dropped, add the problem to `Config.ExpectedProblems`."
      - alert: LeatLateRecords
        expr: max by (app, subject) (leat_stream_problem{kind="late-records"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has dropped late records"
          description: "Increase `Grace`, or read them with `Late`. For a versioned table, keep a longer history. If they are far behind, check the clocks of the producers. If a record from the future has made them late, correct its producer, and keep such records out with `MaxAhead`."
      - alert: LeatClosedWindows
        expr: max by (app, subject) (leat_stream_problem{kind="closed-windows"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has dropped records for closed windows"
          description: "If their partition had been idle, increase `IdleTimeout`."
      - alert: LeatOutOfOrder
        expr: max by (app, subject) (leat_stream_problem{kind="out-of-order"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Topic {{ $labels.subject }} has delivered records out of order"
          description: "Such records are processed after their turn, so a replay can differ. If their producer is slow, increase `Config.OrderDelay`. If a table is newer than its stream, use `LoadFirst`. If another app writes the topic, look for a process of that app which was stuck."
      - alert: LeatDisorder
        expr: max by (app, subject) (leat_stream_problem{kind="disorder"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has got records behind later ones"
          description: "Give the source the option `Disorder`, or a longer one. If other apps write its topic, give each its own."
      - alert: LeatRecordsWithoutKey
        expr: max by (app, subject) (leat_stream_problem{kind="records-without-key"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has dropped records without a key"
          description: "Set a key in the producer, or use `GroupBy`."
      - alert: LeatUnmatchedRecords
        expr: max by (app, subject) (leat_stream_problem{kind="unmatched-records"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has dropped records without a matching row"
          description: "Let the join wait longer, or read its second stream."
      - alert: LeatEarlyLookups
        expr: max by (app, subject) (leat_stream_problem{kind="early-lookups"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Join {{ $labels.subject }} has processed records before the first row of its table"
          description: "The table's rows are later than these records. If the rows also apply to older records, read them with `LoadFirst` into a table without versions, and run `leat app reset`."
      - alert: LeatLateSamples
        expr: max by (app, subject) (leat_stream_problem{kind="late-samples"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Rollup {{ $labels.subject }} has got late samples"
          description: "Increase `grace` for senders that pause, `silence` if they were already behind, or `max_delay` for senders that are far behind."
      - alert: LeatUnorderedSamples
        expr: max by (app, subject) (leat_stream_problem{kind="unordered-samples"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Rollup {{ $labels.subject }} has dropped samples that a later one had overtaken"
          description: "Let the sender send one request at a time. If two senders have the same labels, tell them apart or set `replica_label`."
      - alert: LeatCollidingSamples
        expr: max by (app, subject) (leat_stream_problem{kind="colliding-samples"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Rollup {{ $labels.subject }} has left out samples of series that seem to have two senders"
          description: "Give each sender a label of its own, such as `instance`. For replicas set `replica_label`, and check their clocks. If the series is no counter, use other outputs."
      - alert: LeatRefusedSamples
        expr: max by (app, subject) (leat_stream_problem{kind="refused-samples"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: The receivers of rollup {{ $labels.subject }} have refused samples"
          description: "Correct the sender, or raise the limit that the example names."
      - alert: LeatUnknownSeries
        expr: max by (app, subject) (leat_stream_problem{kind="unknown-series"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Rollup {{ $labels.subject }} has no labels for samples"
          description: "This is normal for the first ten minutes of a topic whose oldest records are deleted. The windows of that time have no results."
      - alert: LeatDelayedRollup
        expr: max by (app, subject) (leat_stream_problem{kind="delayed-rollup"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Some results of rollup {{ $labels.subject }} wait for a sender that is more than five minutes behind"
          description: "This is normal while a sender catches up. Otherwise correct its clock, or lower `max_delay`."
      - alert: LeatDoubtfulRule
        expr: max by (app, subject) (leat_stream_problem{kind="doubtful-rule"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Rule {{ $labels.subject }} of a rollup does not fit its series"
          description: "Correct the rule or the sender. `/health` and the console say what does not fit."
      - alert: LeatHotKey
        expr: max by (app, subject) (leat_stream_problem{kind="hot-key"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Operator {{ $labels.subject }} has a hot key"
          description: "More processes do not help with one key. Choose a finer key, or aggregate in two steps."
      - alert: LeatAppDown
        expr: >-
          max by (app) (last_over_time(leat_stream_start_time_seconds{app!~".+-rebuild-[0-9a-f]{8}"}[1d]))
          unless on (app) leat_stream_start_time_seconds
        for: 2m
        keep_firing_for: 3m # a process that keeps crashing answers now and then
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: No process runs, or Prometheus reaches none"
          description: "Start it. If it has failed, the end of its log has the reason. For an app that was stopped on purpose, this alert ends after a day."
      - alert: LeatAppRestarts
        expr: max by (app) (changes(leat_stream_start_after_crash_time_seconds[30m])) >= 2
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: A process has crashed three times or more in half an hour"
          description: "The end of its former log has the reason. If there is none, check whether it has run out of memory."
      - alert: LeatLag
        expr: >-
          max by (app) (leat_stream_behind_seconds) > 300
          and sum by (app) (leat_stream_lag_records) >= sum by (app) (leat_stream_lag_records offset 5m)
          and sum by (app) (leat_stream_lag_records) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "App {{ $labels.app }}: Its input is more than five minutes old, and its lag does not shrink"
          description: "The console shows which operator takes the time. If the program lets records wait that long on purpose, raise the limit of this rule."
      - alert: LeatOldRollupResults
        expr: max by (app, rule) (leat_stream_rollup_result_age_seconds - leat_stream_rollup_window_seconds) > 300
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "App {{ $labels.app }}: The results of rule {{ $labels.rule }} are more than five minutes late"
          description: "Check that samples arrive. The console shows for which series the windows wait."
      - alert: LeatFullRollupDisk
        expr: max by (job) (leat_rollup_disk_bytes / leat_rollup_disk_limit_bytes) > 0.9
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Job {{ $labels.job }}: The topics of a rollup are nearly full, and at their limit it refuses all samples"
          description: "Check that the rules run and that their servers take the results, or raise samples.max_bytes."
      - alert: LeatFailedReload
        expr: leat_program_last_reload_successful == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Process {{ $labels.instance }}: The reload has failed, and the former rules still run"
          description: "The log has the reason. Correct the file and reload it, because a restart may fail too."
