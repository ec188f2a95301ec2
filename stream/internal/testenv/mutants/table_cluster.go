package main

// clusterMutants are bugs in the controller and its quorum.
var clusterMutants = []mutant{
	{
		name:     "crashed-replica-trusted",
		bug:      "A crashed replica that found no damage becomes leader without its log being compared with the other replicas.",
		caughtBy: simulator{kind: anyCluster, seeds: 100},
		edits: []edit{{
			file: "broker/internal/cluster/controller/brokers.go",
			old:  "case shutdownOf(request) == Crash:",
			new:  "case shutdownOf(request) == Crash && !$bug:",
		}},
	},
	{
		name:     "lost-log-kept-in-sync",
		bug:      "A broker stays in the ISR after its disk is replaced.",
		caughtBy: simulator{kind: anyCluster, seeds: 300},
		edits: []edit{{
			file: "broker/internal/cluster/controller/brokers.go",
			old:  "c.propose(c.deactivate(next.ID, left))",
			new:  "if $bug { left = logsKept }; $old",
		}},
	},
	{
		name:     "out-of-sync-elected",
		bug:      "Any live replica may lead.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/cluster/controller/partition_edit.go",
			old:  "eligible := slices.Contains(e.next.ISR, id)",
			new:  "$old || $bug",
		}},
	},
	{
		name:     "leader-epoch-stays",
		bug:      "The leader changes without a new leader epoch.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/cluster/controller/partition_edit.go",
			old:  "n.Leader != p.Leader || removesReplica(p.Replicas, n.Replicas)",
			new:  "($old) && !$bug",
		}},
	},
	{
		name:     "controller-answers-before-commit",
		bug:      "The controller acknowledges a change before it is committed.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/cluster/controller/controller.go",
			old:  "w.proposal = c.proposed",
			new:  "$old; if $bug { w.commit(c.image); return }",
		}},
	},
	{
		name:     "controller-unconfirmed",
		bug:      "A controller that was suspended answers from stale state, without confirming that it is still the leader.",
		caughtBy: simulator{kind: anyCluster, seeds: 400},
		edits: []edit{{
			file: "broker/internal/cluster/quorum/confirm.go",
			old:  "m.asked++",
			new:  "if $bug { done(nil); return }; $old",
		}},
	},
	{
		name:     "metadata-not-synced",
		bug:      "A controller acknowledges metadata entries before syncing them.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/cluster/quorum/log.go",
			old:  "if err := d.log.Sync();",
			new:  "if $bug { return d.MemoryStorage.Append(entries) }; $old",
		}},
	},
	{
		name:     "lost-metadata-votes",
		bug:      "A node votes although it has lost entries of the metadata log that it had acknowledged.",
		caughtBy: test{pkg: "broker/brokertest", name: "TestNodeThatLostRaftStateMustRejoin/log"},
		edits: []edit{{
			file: "broker/internal/cluster/quorum/log.go",
			old:  "have < had",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "recovery-reuses-producer-ids",
		bug:      "A recovered quorum continues with the next producer ID of its stale metadata.",
		caughtBy: test{pkg: "broker/internal/cluster/recovery", name: "TestCountersContinueAboveTheLostOnes"},
		edits: []edit{{
			file: "broker/internal/cluster/recovery/generation.go",
			old:  "Next: generation.FirstProducerID},\n\t}",
			new:  "$old; if $bug { changes = changes[:len(changes)-1] }",
		}},
	},
	{
		name:     "hung-disk-keeps-leading",
		bug:      "A broker with a hung disk keeps sending heartbeats.",
		caughtBy: simulator{kind: anyCluster, seeds: 100},
		edits: []edit{{
			file: "broker/internal/cluster/node/disk_watch.go",
			old:  "w.Hung() == nil",
			new:  "($old || $bug)",
		}},
	},
}
