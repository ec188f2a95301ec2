package inspect

import (
	"cmp"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/leatlog/leat/internal/kafka/health"
)

// Backup describes a cluster's continuous backup.
type Backup struct {
	health.Backup
	// Now is the time on the reporting broker's clock, so that a wrong clock on this machine can't cause a problem.
	Now time.Time
}

// Backup returns the most current description that a broker has reported, or nil if no broker knows of a backup.
func (c *Cluster) Backup() (current *Backup) {
	for _, b := range c.Brokers {
		if b.health == nil || b.health.Backup == nil {
			continue
		}
		if current == nil || b.health.Backup.Checked.After(current.Checked) {
			current = &Backup{Backup: *b.health.Backup, Now: b.health.Time}
		}
	}
	return current
}

// Age returns how much a restore would lose. ok is false if no restorable instant is known.
func (b *Backup) Age() (age time.Duration, ok bool) {
	return max(0, b.Now.Sub(b.Newest)), !b.Newest.IsZero()
}

// BackupTime formats a restorable instant for --restore-time. It keeps the milliseconds, because a rounded time could
// select the previous instant.
func BackupTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

func (c *Cluster) backupProblems() (problems []Problem) {
	b := c.Backup()
	if b == nil {
		return nil
	}
	if b.IsLate(b.Now) {
		problems = append(problems, b.lateProblem())
	}
	if b.MissingObjects > 0 {
		problems = append(problems, Problem{Severity: Warning, Title: "The backup has lost at least " + english.Plural(b.MissingObjects, "object", ""),
			Detail: "They are missing or damaged. The brokers upload the records again, but earlier times may no longer be restorable.",
			Action: "Check the storage, and remove any lifecycle rule or job that deletes objects in " + b.URL + ". Leat deletes expired objects itself."})
	}
	if b.IsErasureOverdue(b.Now) {
		problems = append(problems, Problem{Severity: Warning, Title: "The backup may hold deleted records or erased keys past their deadline", Detail: b.Obstacle,
			Action: "Make sure that the backup isn't late, that all brokers run the same version, and that they can read, write and delete objects in " +
				b.URL + ". They will then remove the data. If copying takes more than a quarter of backup.retention.ms, raise that setting. " +
				"After a restore, old instants stay until all brokers have started and a whole retention has passed."})
	}
	if b.KeepsErasedKeys {
		problems = append(problems, Problem{Severity: Warning, Title: "The backup's bucket keeps erased keys",
			Detail: "The bucket of " + b.URL + " has versioning, so it keeps the objects that Leat deletes.",
			Action: "Restart the nodes with a `--backup` in a bucket that has never had versioning, and run `leat backup init` on it. Once that backup is up to date, delete all versions of the old one."})
	}
	return problems
}

func (b *Backup) lateProblem() Problem {
	p := Problem{Severity: Warning, Title: "The backup is late", Detail: b.Obstacle,
		Action: "Clients are not affected. Remove the cause, and the backup will catch up by itself. " +
			"If none is named, check that all nodes run with the same `--backup`, and can write to " + b.URL + "."}
	if age, ok := b.Age(); ok {
		p.Title = fmt.Sprintf("The backup is late: a restore would lose the last %v", age.Round(time.Second))
	}
	p.Detail = cmp.Or(p.Detail, "No broker knows the reason. Read the active controller's log.")
	return p
}
