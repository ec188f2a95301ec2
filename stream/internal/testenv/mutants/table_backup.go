package main

// backupMutants are bugs in continuous backups.
var backupMutants = []mutant{
	{
		name:     "cut-without-hold",
		bug:      "A backup notes the log ends of each broker, but the brokers keep acknowledging records meanwhile.",
		caughtBy: simulator{kind: withBackup, seeds: 10},
		edits: []edit{{
			file: "broker/internal/log/replica/hold.go",
			old:  "p.holding = true",
			new:  "p.holding = !$bug",
		}, {
			file: "broker/internal/log/replica/hold.go",
			old:  "if h.released {",
			new:  "$old if $bug { return true }",
		}},
	},
	{
		name:     "backup-trusts-uploads",
		bug:      "The controller lists a broker's uploads, although that broker writes to a copy of the backup.",
		caughtBy: simulator{kind: withBackup, seeds: 60},
		edits: []edit{{
			file: "broker/internal/backup/location.go",
			old:  "uploaded := m.uploaded(c.session.orders[m.id])",
			new:  "$old; if $bug { uploaded = nil }",
		}},
	},
	{
		name:     "backup-ignores-epochs",
		bug:      "A new leader continues a partition's backup without checking that it has the same history.",
		caughtBy: simulator{kind: withBackup, seeds: 40},
		edits: []edit{{
			file: "broker/internal/backup/follow.go",
			old:  "epoch, end := s.Log.EndOffsetForEpoch(t.Epoch)",
			new:  "$old; if $bug { epoch, end = t.Epoch, s.End }",
		}},
	},
	{
		name: "backup-misses-tombstones",
		bug: "A leader continues a partition's backup, even though it has compacted away tombstones or transaction markers " +
			"that the backup lacks.",
		caughtBy: simulator{kind: withBackup, seeds: 30},
		edits: []edit{{
			file: "broker/internal/backup/follow.go",
			old:  "t.End >= s.completeFrom()",
			new:  "($old || $bug)",
		}},
	},
	{
		name:     "sweep-ignores-old-points",
		bug:      "A sweep of the bucket keeps only the old objects that the newest manifest needs.",
		caughtBy: simulator{kind: withBackup, seeds: 10},
		edits: []edit{{
			file: "broker/internal/backup/sweep.go",
			old:  "needed := oldest.objects()",
			new:  "$old; if $bug { needed = newest.objects() }",
		}},
	},
	{
		name:     "damage-leaves-hole",
		bug:      "A restore that accepts a loss leaves out the damaged records, but starts the log before them.",
		caughtBy: simulator{kind: withBackup, seeds: 5},
		edits: []edit{{
			file: "broker/internal/backup/loss.go",
			old:  "rest.chains[id] = chain{Start: r.To, Extents: c.Extents[c.countUpTo(r.To):]}",
			new:  "$old; if $bug { rest.chains[id] = chain{Start: r.From, Extents: rest.chains[id].Extents} }",
		}},
	},
	{
		name:     "damage-costs-whole-read",
		bug:      "A restore gives up the intact extents of a truncated object, because they share a request with the lost ones.",
		caughtBy: simulator{kind: withBackup, seeds: 5},
		edits: []edit{{
			file: "broker/internal/backup/download.go",
			old:  "errors.Is(damage, fs.ErrNotExist)",
			new:  "($old || $bug)",
		}},
	},
	{
		name:     "purge-ignores-compaction",
		bug:      "A purge of the backup doesn't compare the chains with their logs, so compacted records stay in the bucket.",
		caughtBy: simulator{kind: withBackup, seeds: 30},
		edits: []edit{{
			file: "broker/internal/backup/rewriter.go",
			old:  "order.Compare && s.Log.MayHaveGaps()",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "purge-keeps-shared-packs",
		bug:      "A purge of the backup leaves a pack alone while any partition uses it, so the others' deleted records stay in the bucket.",
		caughtBy: simulator{kind: withBackup, seeds: 10},
		edits: []edit{{
			file: "broker/internal/backup/purge.go",
			old:  "used[e.Object] < e.Object.Size",
			new:  "($old && !$bug)",
		}},
	},
	{
		name:     "vault-swept-without-spare",
		bug:      "A vault's replaced objects are deleted although a restore falls back on them if one manifest is lost.",
		caughtBy: simulator{kind: withBackup, seeds: 5},
		edits: []edit{{
			file: "broker/internal/backup/coordinator.go",
			old:  "err == nil && n.needsSpare",
			new:  "$old && !$bug",
		}},
	},
	{
		name:     "vault-never-purged",
		bug:      "The backup of a vault is never purged, so erased keys stay in the bucket.",
		caughtBy: simulator{kind: withBackup, seeds: 10},
		edits: []edit{{
			file: "broker/internal/backup/vault.go",
			old:  "return c.Vault.Unpurged",
			new:  "$old && !$bug",
		}},
	},
}
