package main

// coordinatorMutants are bugs in transactions and groups.
var coordinatorMutants = []mutant{
	{
		name:     "removed-member-returns",
		bug:      "LeaveGroup is only stored if the group becomes empty, so the next coordinator restores the member.",
		caughtBy: simulator{kind: anyCluster, seeds: 12},
		edits: []edit{{
			file: "broker/internal/coordinator/group/records.go",
			old:  "if !listed",
			new:  "$old || $bug",
		}},
	},
	{
		name:     "deleted-offset-stays-pending",
		bug:      "Deleting an offset spares a pending one, which brings the offset back when its transaction commits.",
		caughtBy: simulator{kind: anyCluster, seeds: 15},
		edits: []edit{{
			file: "broker/internal/coordinator/group/transactions.go",
			old:  "if g.unstable[p] == 0",
			new:  "$old || $bug",
		}},
	},
	{
		name:     "stale-coordinator-deletes",
		bug:      "A former coordinator confirms the deletion of an offset or a group that only its successor knows.",
		caughtBy: test{pkg: "broker/internal/coordinator/group", name: "TestScripts"}, // the simulator needs about 20 seeds on average
		edits: []edit{{
			file: "broker/internal/coordinator/group/offsets.go",
			old:  "Several: true, Certain: true",
			new:  "$old && !$bug",
		}, {
			file: "broker/internal/coordinator/group/admin.go",
			old:  "return certainly(kerr.GroupIDNotFound, respond)",
			new:  "if $bug {\nreturn refused(kerr.GroupIDNotFound, respond)\n}\n$old",
		}},
	},
	{
		name:     "internal-topic-grows",
		bug:      "The controller adds partitions to an internal topic, so that groups lose their offsets.",
		caughtBy: simulator{kind: anyCluster, seeds: 12},
		edits: []edit{{
			file: "broker/internal/cluster/controller/topics.go",
			old:  "switch {\n\tcase metadata.IsInternal(topic.Name)",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "zombie-producer-accepted",
		bug:      "A fenced producer can still end the transaction.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/coordinator/txn/begin.go",
			old:  "case t.epoch != epoch",
			new:  "$old && !$bug",
		}, {
			file: "broker/internal/coordinator/txn/end.go",
			old:  "kerr.InvalidProducerIDMapping\n\tcase t.epoch != r.ProducerEpoch",
			new:  "$old && !$bug",
		}, {
			file: "broker/internal/coordinator/txn/end.go",
			old:  "t.repeated(r.Commit)\n\tcase t.epoch != r.ProducerEpoch",
			new:  "$old && !$bug",
		}},
	},
	{
		name: "epoch-overflows",
		bug: "A producer whose transaction timed out in its last epoch continues in the epoch that is reserved for markers, so " +
			"the markers of its next transaction have a negative epoch (KAFKA-20090).",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/coordinator/txn/epoch.go",
			old:  "t.epoch == fencingEpoch",
			new:  "$old && !$bug",
		}, {
			file: "broker/internal/coordinator/txn/epoch.go",
			old:  "if epoch < 0",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "late-batch-begins-transaction",
		bug:      "A transactional batch is appended to a partition that the coordinator doesn't know about, as in Kafka before KIP-890.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/handler/produce_transaction.go",
			old:  "if !state.Open",
			new:  "$old && !$bug",
		}},
	},
	{
		name: "listed-partition-not-joined",
		bug: "If a partition joins a transaction without a write to the coordinator's log, the coordinator forgets to send it " +
			"a commit or abort marker.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/coordinator/txn/listing.go",
			old:  "t.joined[p] = struct{}{}",
			new:  "if $bug && t.lists(p) { continue }; $old",
		}},
	},
	{
		name:     "earlier-joins-forgotten",
		bug:      "A coordinator that has taken over a transaction writes markers only to the partitions that join later.",
		caughtBy: simulator{kind: anyCluster, seeds: 100},
		edits: []edit{{
			file: "broker/internal/coordinator/txn/listing.go",
			old:  "t.joined = maps.Clone(t.partitions)",
			new:  "$old; if $bug { t.joined = partitionSet{} }",
		}},
	},
	{
		name:     "read-beyond-last-stable",
		bug:      "Read-committed consumers receive records from open transactions.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/read.go",
			old:  "r.slice(&q, limit, &result)",
			new:  "if $bug { limit = now.high }; $old",
		}},
	},
	{
		name:     "aborted-not-listed",
		bug:      "Fetch responses don't list aborted transactions.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/log/replica/read.go",
			old:  "q.Committed && result.Slice.Size > 0",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "coordinator-loads-nothing",
		bug:      "A coordinator starts serving before it has loaded its partition, so committed offsets appear to be missing.",
		caughtBy: simulator{kind: anyCluster, seeds: 30},
		edits: []edit{{
			file: "broker/internal/coordinator/runtime.go",
			old:  "err := h.replayAll()",
			new:  "var err error; if !$bug { err = h.replayAll() }",
		}, {
			file: "broker/internal/coordinator/runtime.go",
			old:  "case h.next < h.end",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "coordinator-loads-uncommitted",
		bug:      "A coordinator trusts records that its predecessor never committed.",
		caughtBy: test{pkg: "broker/internal/coordinator/service", name: "TestCoordinatorsKnowOnlyWhatIsCommitted"},
		edits: []edit{{
			file: "broker/internal/coordinator/service/log.go",
			old:  "return l.replica.Log().Read(",
			new:  "if $bug { return l.replica.Log().Read(dst, offset, l.replica.Log().EndOffset(), maxBytes, true) }; $old",
		}},
	},
	{
		name:     "coordinator-appends-after-failure",
		bug:      "A coordinator appends and acknowledges a record even though the previous write failed.",
		caughtBy: test{pkg: "broker/internal/coordinator", name: "TestNothingIsAppendedAfterAFailure"},
		edits: []edit{{
			file: "broker/internal/coordinator/runtime.go",
			old:  "refusal() error {",
			new:  "$old if $bug { return nil }",
		}},
	},
	{
		name:     "stale-member-commits",
		bug:      "A member can commit offsets for partitions that now belong to another member.",
		caughtBy: test{pkg: "broker/internal/coordinator/group", name: "TestAsKafka"},
		edits: []edit{{
			file: "broker/internal/coordinator/group/consumer_offsets.go",
			old:  "return c.validateMember(r.MemberID, r.Generation)",
			new:  "if $bug { return nil }; $old",
		}},
	},
	{
		name:     "replacement-forgotten",
		bug:      "Replacing a static member during a rebalance isn't persisted, so the next coordinator accepts the replaced member again.",
		caughtBy: test{pkg: "broker/internal/coordinator/group", name: "TestScripts"},
		edits: []edit{{
			file: "broker/internal/coordinator/group/records.go",
			old:  "at < 0",
			new:  "($old || $bug)",
		}},
	},
	{
		name:     "partition-assigned-twice",
		bug:      "A member gets a partition that another one still reads.",
		caughtBy: test{pkg: "broker/internal/coordinator/group", name: "TestNobodySharesAPartition", flag: "-rapid.nofailfile"},
		edits: []edit{{
			file: "broker/internal/coordinator/group/consumer_reconcile.go",
			old:  "unreleased, adding := missing.split(e.owners.has)",
			new:  "$old; if $bug { unreleased, adding = nil, missing }",
		}},
	},
}
