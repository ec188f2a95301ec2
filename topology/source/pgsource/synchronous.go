package pgsource

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// standbyName matches the words in synchronous_standby_names, as in `FIRST 1 (a, "b c", *)`.
var standbyName = regexp.MustCompile(`"(?:[^"]|"")*"|[^\s,()"]+`)

func unquoted(name string) string {
	if inner, isQuoted := strings.CutPrefix(name, `"`); isQuoted {
		return strings.ReplaceAll(strings.TrimSuffix(inner, `"`), `""`, `"`)
	}
	return name
}

// synchronousStandbys is the server's view of who can confirm its commits.
type synchronousStandbys struct {
	// setting is synchronous_standby_names, and ownName is the application_name of the source's connections.
	setting, ownName string
}

const synchronousColumns = `current_setting('synchronous_standby_names'), current_setting('application_name')`

func (s synchronousStandbys) lists(name string) bool {
	return slices.ContainsFunc(standbyName.FindAllString(s.setting, -1), func(word string) bool { return strings.EqualFold(unquoted(word), name) })
}

// refuseSynchronous returns an error if the server could choose the source as a synchronous standby. Every commit in the
// database would then wait for Leat, and would count as replicated although no standby has it.
func (s *session) refuseSynchronous(ctx context.Context, standbys synchronousStandbys) error {
	const risk = "synchronous_standby_names is '%s', so PostgreSQL could take Leat for a standby, and make every commit wait for it"
	switch {
	case s.db.allowsSynchronous():
		return nil
	case standbys.lists("*"):
		fixed, err := s.withoutWildcard(ctx, standbys.setting)
		if err != nil {
			return err
		}
		return fmt.Errorf(risk+": name your standbys instead, or pass pgsource.AllowSynchronous: run this as an administrator:\n"+
			"ALTER SYSTEM SET synchronous_standby_names = '%s';\nSELECT pg_reload_conf();", standbys.setting, strings.ReplaceAll(fixed, "'", "''"))
	case standbys.lists(standbys.ownName):
		return fmt.Errorf(risk+": give the URL an application_name other than %q, or pass pgsource.AllowSynchronous", standbys.setting, standbys.ownName)
	}
	return nil
}

// withoutWildcard replaces the * in a setting with the names of the physical standbys that are connected.
func (s *session) withoutWildcard(ctx context.Context, setting string) (string, error) {
	const query = `SELECT DISTINCT application_name FROM pg_stat_replication WHERE application_name <> '' AND
		NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical') ORDER BY 1`
	rows, _ := s.pool.Query(ctx, query) // CollectRows returns the error
	names, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return "", fmt.Errorf("list the server's standbys: %w", err)
	}
	if len(names) == 0 {
		names = []string{"walreceiver"} // a standby's default name
	}
	for i, name := range names {
		names[i] = pgx.Identifier{name}.Sanitize()
	}
	return standbyName.ReplaceAllStringFunc(setting, func(word string) string {
		if unquoted(word) == "*" {
			return strings.Join(names, ", ")
		}
		return word
	}), nil
}
