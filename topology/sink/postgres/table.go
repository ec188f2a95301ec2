package postgres

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/leatlog/leat/topology/internal/pgmap"
)

// table maps a struct to a table.
type table struct {
	name          pgx.Identifier
	positions     string // the quoted name of the table with the positions
	columns, keys columns
	provisional   []int // the field that marks provisional results, or nil
}

type columns []pgmap.Column

func newTable(name string, row reflect.Type, create bool) (t table, err error) {
	t.name, err = pgmap.TableName(name)
	if err != nil {
		return t, err
	}
	t.positions = append(slices.Clone(t.name[:len(t.name)-1]), "leat_positions").Sanitize()
	t.columns, err = pgmap.Columns(row)
	if err != nil {
		return t, err
	}
	for _, c := range t.columns {
		switch {
		case create && pgmap.SQLType(c.Field.Type) == "":
			return t, fmt.Errorf("%v: CreateTable knows no column type for field %s, a %v: create the table yourself", row, c.Field.Name, c.Field.Type)
		case c.Key:
			t.keys = append(t.keys, c)
		case c.Provisional:
			t.provisional = c.Field.Index
		}
	}
	return t, nil
}

// Formats for columns.list.
const (
	asName       = "%[1]s"
	asDefinition = "%[1]s %[2]s"
	asParameter  = "$%[3]d"
	asUpdate     = "%[1]s = excluded.%[1]s"
)

// list formats the quoted name, the type and the number of each column, with commas between the columns.
func (cs columns) list(format string) string {
	items := make([]string, len(cs))
	for i, c := range cs {
		items[i] = fmt.Sprintf(format, pgx.Identifier{c.Name}.Sanitize(), pgmap.SQLType(c.Field.Type), i+1)
	}
	return strings.Join(items, ", ")
}

// described returns each column's name and type, in sorted order.
func (cs columns) described() (texts []string) {
	for _, c := range cs {
		texts = append(texts, c.Name+" "+pgmap.SQLType(c.Field.Type))
	}
	slices.Sort(texts)
	return texts
}

func (t table) definition() string {
	if len(t.keys) == 0 {
		return t.columns.list(asDefinition)
	}
	return fmt.Sprintf("%s, PRIMARY KEY (%s)", t.columns.list(asDefinition), t.keys.list(asName))
}

func (t table) upsert() string {
	return fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s) ON CONFLICT (%s) DO UPDATE SET %s",
		t.name.Sanitize(), t.columns.list(asName), t.columns.list(asParameter), t.keys.list(asName), t.columns.list(asUpdate))
}

// delete returns the statement that deletes a key. A column such as numeric(10,2) or timestamp(0) rounds the stored
// key, so the statement casts its parameters to match.
func (t table) delete(types columnTypes) string {
	parameters := make([]string, len(t.keys))
	for i, key := range t.keys {
		parameters[i] = fmt.Sprint("$", i+1)
		if c := types[key.Name]; c.Category == pgmap.Number || c.Category == pgmap.DateTime {
			parameters[i] += "::" + c.Name
		}
	}
	return fmt.Sprintf("DELETE FROM %s WHERE (%s) = (%s)", t.name.Sanitize(), t.keys.list(asName), strings.Join(parameters, ", "))
}

// create creates a table if it is missing. IF NOT EXISTS alone isn't enough: it requires the CREATE privilege even if
// the table exists, and fails if two processes run it at once. All tables share one lock, because the same table can
// be named with or without its schema.
func create(ctx context.Context, pool *pgxpool.Pool, name, definition string) error {
	var exists bool
	if err := pool.QueryRow(ctx, `SELECT to_regclass($1) IS NOT NULL`, name).Scan(&exists); err != nil || exists {
		return err
	}
	_, err := pool.Exec(ctx, fmt.Sprintf("SELECT pg_advisory_xact_lock(%d); CREATE TABLE IF NOT EXISTS %s (%s)", lockKey("create"), name, definition))
	if err != nil {
		return fmt.Errorf("create table %s: %w", name, err)
	}
	return nil
}
