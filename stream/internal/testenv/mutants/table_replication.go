package main

// replicationMutants are bugs in leaders and followers.
var replicationMutants = []mutant{
	{
		name:     "ack-before-sync",
		bug:      "A leader treats records as durable before it has synced them.",
		caughtBy: simulator{kind: anyCluster, seeds: 100},
		edits: []edit{{
			file: "broker/internal/log/replica/partition.go",
			old:  "high := min(p.acknowledgeable(), p.end)",
			new:  "$old; if $bug { high = p.end }",
		}},
	},
	{
		name:     "follower-ack-before-sync",
		bug:      "A follower advances its fetch offset past records that it hasn't synced.",
		caughtBy: test{pkg: "broker/internal/log/replica", name: "TestFollowerSyncsBeforeItAcknowledges"},
		edits: []edit{{
			file: "broker/internal/log/replica/follow.go",
			old:  "r.log.SyncedOffset() >= r.log.EndOffset()",
			new:  "($old || $bug)",
		}, {
			file: "broker/internal/log/replica/follow.go",
			old:  "syncFollowed(done func()) {",
			new:  "$old if $bug { done(); done = func() {} }",
		}},
	},
	{
		name:     "doubtful-log-leads",
		bug:      "A broker does not tell the controller that it has dropped the last write of a log.",
		caughtBy: test{pkg: "broker/internal/log/replica", name: "TestDoubtfulLogIsReported"},
		edits: []edit{{
			file: "broker/internal/log/replica/reports.go",
			old:  "!log.Doubtful()",
			new:  "($old || $bug)",
		}},
	},
	{
		name:     "unconfirmed-isr-commits",
		bug:      "A leader commits without replicas that the controller still counts as eligible.",
		caughtBy: simulator{kind: anyCluster, seeds: 300},
		edits: []edit{{
			file: "broker/internal/log/replica/isr.go",
			old:  "unconfirmed() bool {",
			new:  "$old if $bug { return false }",
		}},
	},
	{
		name:     "follower-stuck-inside-batch",
		bug:      "A follower rejects the leader's first batch if the log starts in the middle of it.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/follow.go",
			old:  "if !endsInside ||",
			new:  "if $bug || !endsInside ||",
		}},
	},
	{
		name:     "deleted-records-return",
		bug:      "A leader acknowledges DeleteRecords before its followers have deleted the records.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/log_start.go",
			old:  "low := p.start",
			new:  "$old; if $bug { return low }",
		}},
	},
	{
		name:     "follower-moves-leaders-start",
		bug:      "A leader deletes records because a follower has.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/log_start.go",
			old:  "if isLeader && limit > r.log.StartOffset() {",
			new:  "$old if $bug { _ = r.log.AdvanceStart(limit) }",
		}},
	},
	{
		name:     "follower-forgets-deleted-producers",
		bug:      "A follower that starts over doesn't learn about the producers whose batches were deleted.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/storage/producers_copy.go",
			old:  "return l.producersBefore(offset)",
			new:  "if $bug { return encodeSnapshot(nil), nil }; $old",
		}},
	},
	{
		name:     "no-epoch-check",
		bug:      "A leader doesn't check whether a follower's log has diverged.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/read.go",
			old:  "q.LastFetchedEpoch >= 0",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "truncate-by-high-watermark",
		bug:      "A follower truncates its log to its high watermark, as Kafka did before KIP-101.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/replica.go",
			old:  "r.core.Become(meta, fx)",
			new:  "was := r.core.LeaderEpoch(); $old",
		}, {
			file: "broker/internal/log/replica/replica.go",
			old:  "r.core.StoredHigh(r.committed, fx)",
			new: `$old
				if $bug && r.core.Role() == Follower && was != meta.LeaderEpoch && r.log != nil && r.failure == nil {
					if r.log.TruncateTo(max(r.core.HighWatermark(), r.log.StartOffset())) == nil {
						r.core.Truncated(r.log.EndOffset(), fx)
					}
				}`,
		}},
	},
	{
		name:     "read-beyond-high-watermark",
		bug:      "Consumers can read records above the high watermark.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/read.go",
			old:  "r.slice(&q, limit, &result)",
			new:  "if $bug { limit = result.End }; $old",
		}},
	},
	{
		name:     "old-leader-acknowledges",
		bug:      "A deposed leader acknowledges its pending writes after becoming a follower.",
		caughtBy: simulator{kind: anyCluster, seeds: 100},
		edits: []edit{{
			file: "broker/internal/log/replica/partition.go",
			old:  "was == Leader && p.role != Leader",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "proposed-replica-ignored",
		bug:      "The high watermark doesn't wait for a replica that is joining the ISR (KIP-497).",
		caughtBy: simulator{kind: anyCluster, seeds: 300},
		edits: []edit{{
			file: "broker/internal/log/replica/isr.go",
			old:  "maybeInSync(id int32) bool {",
			new:  "$old if $bug { return slices.Contains(p.isr, id) }",
		}},
	},
	{
		name:     "proposal-taken-for-committed",
		bug:      "The high watermark stops waiting for a replica before the controller has confirmed its removal from the ISR.",
		caughtBy: simulator{kind: anyCluster, seeds: 100},
		edits: []edit{{
			file: "broker/internal/log/replica/isr.go",
			old:  "return slices.Contains(p.isr, id) ||",
			new:  "return (slices.Contains(p.isr, id) && !($bug && p.proposal != nil)) ||",
		}},
	},
	{
		name:     "joins-below-epoch-start",
		bug:      "A replica joins the ISR before it has caught up to the start of the leader's epoch.",
		caughtBy: test{pkg: "broker/internal/log/replica", name: "TestPartitionScripts"},
		edits: []edit{{
			file: "broker/internal/log/replica/isr.go",
			old:  "synced >= p.epochStart",
			new:  "($old || $bug)",
		}},
	},
	{
		name:     "commits-below-min-isr",
		bug:      "The high watermark advances with too few in-sync replicas (KIP-966).",
		caughtBy: simulator{kind: anyCluster, seeds: 100},
		edits: []edit{{
			file: "broker/internal/log/replica/partition.go",
			old:  "p.underMin() || p.unconfirmed()",
			new:  "(p.underMin() && !$bug) || p.unconfirmed()",
		}},
	},
	{
		name: "missed-tombstones-ignored",
		bug: "A lagging follower keeps its old records, even though the leader has compacted away tombstones or transaction " +
			"markers that the follower never fetched.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/read.go",
			old:  "q.Offset < removed.Below",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "comparison-dropped",
		bug:      "The simulator's checker leaves out every tenth comparison. No simulation can see that, but the checker's own test must.",
		caughtBy: test{pkg: "broker/brokersim", name: "TestCheckerNoticesEveryChange"},
		edits: []edit{{
			file: "broker/brokersim/checks.go",
			old:  "k.c.stats.ComparedBatches++",
			new:  "$old; if $bug && k.c.stats.ComparedBatches%10 == 0 { return }",
		}},
	},
}
