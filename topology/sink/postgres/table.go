package postgres

import (
	"cmp"
	"context"
	"database/sql/driver"
	"fmt"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// table maps a struct to a table.
type table struct {
	name          pgx.Identifier
	positions     string // the quoted name of the table with the positions
	columns, keys columns
	provisional   []int // the field that marks provisional results, or nil
}

type column struct {
	name, sqlType string
	field         []int
}

type columns []column

func newTable(name string, row reflect.Type, create bool) (table, error) {
	t := table{name: strings.Split(name, ".")}
	if slices.Contains(t.name, "") || len(t.name) > 2 {
		return t, fmt.Errorf("invalid table %q: use NAME or SCHEMA.NAME", name)
	}
	t.positions = append(slices.Clone(t.name[:len(t.name)-1]), "leat_positions").Sanitize()
	if row.Kind() == reflect.Struct {
		if err := t.addFields(row, nil, create); err != nil {
			return t, fmt.Errorf("%v: %w", row, err)
		}
	}
	if len(t.columns) == 0 {
		return t, fmt.Errorf("%v has no columns: use a struct with exported fields", row)
	}
	return t, nil
}

// addFields adds a column for each field of a struct and of the structs that it embeds.
func (t *table) addFields(row reflect.Type, path []int, create bool) error {
	for f := range row.Fields() {
		name, option, _ := strings.Cut(f.Tag.Get("db"), ",")
		option = strings.TrimPrefix(readingOptions.ReplaceAllString(","+option, ""), ",")
		c := column{cmp.Or(name, snakeCase(f.Name)), sqlType(f.Type), slices.Concat(path, f.Index)}
		switch {
		case f.Anonymous && f.Tag.Get("db") == "" && f.Type.Kind() == reflect.Struct && c.sqlType == "jsonb":
			if err := t.addFields(f.Type, c.field, create); err != nil {
				return err
			}
		case name == "-" || !f.IsExported():
		case option != "" && option != "key" && option != "provisional":
			return fmt.Errorf("field %s has the unknown option %q: use \"key\" or \"provisional\"", f.Name, option)
		case option == "provisional" && (f.Type.Kind() != reflect.Bool || t.provisional != nil):
			return fmt.Errorf("field %s cannot mark provisional results: give that option to one field of type bool", f.Name)
		case slices.Contains(t.columns.names(), c.name):
			return fmt.Errorf("two fields are the column %q: rename one with `db:\"name\"`", c.name)
		case create && c.sqlType == "":
			return fmt.Errorf("CreateTable knows no column type for field %s, a %v: create the table yourself", f.Name, f.Type)
		default:
			t.columns = append(t.columns, c)
			if option == "key" {
				t.keys = append(t.keys, c)
			} else if option == "provisional" {
				t.provisional = c.field
			}
		}
	}
	return nil
}

// readingOptions matches the options of a tag that are for package debezium, whose rows a program often passes on.
var readingOptions = regexp.MustCompile(`,default=.*|,alias=[^,]*`)

var wordBoundary = regexp.MustCompile(`([a-z0-9])([A-Z])|([A-Z])([A-Z][a-z]{2})`)

func snakeCase(name string) string {
	return strings.ToLower(wordBoundary.ReplaceAllString(name, "${1}${3}_${2}${4}"))
}

// sqlType returns the type of the column for a field, or "" if it is not known.
func sqlType(t reflect.Type) string {
	switch kind, zero := t.Kind(), reflect.Zero(t); {
	case t.Implements(reflect.TypeFor[driver.Valuer]()):
		return ""
	case kind == reflect.Pointer:
		return sqlType(t.Elem())
	case t == reflect.TypeFor[time.Time]():
		return "timestamptz"
	case t == reflect.TypeFor[time.Duration]():
		return "interval"
	case t == reflect.TypeFor[big.Rat]():
		return "numeric"
	case t == reflect.TypeFor[[]byte]():
		return "bytea"
	case kind == reflect.Bool:
		return "boolean"
	case kind == reflect.String:
		return "text"
	case zero.CanInt(), zero.CanUint():
		return "bigint"
	case zero.CanFloat():
		return "double precision"
	case kind == reflect.Struct, kind == reflect.Map, kind == reflect.Slice:
		return "jsonb"
	}
	return ""
}

func (cs columns) names() (names []string) {
	for _, c := range cs {
		names = append(names, c.name)
	}
	return names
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
		items[i] = fmt.Sprintf(format, pgx.Identifier{c.name}.Sanitize(), c.sqlType, i+1)
	}
	return strings.Join(items, ", ")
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

// delete returns the statement that deletes a key. A column such as numeric(10,2) or timestamp(0) has rounded the key, so the
// statement does that too.
func (t table) delete(types columnTypes) string {
	parameters := make([]string, len(t.keys))
	for i, key := range t.keys {
		parameters[i] = fmt.Sprint("$", i+1)
		if c := types[key.name]; c.category == categoryNumber || c.category == categoryDateTime {
			parameters[i] += "::" + c.name
		}
	}
	return fmt.Sprintf("DELETE FROM %s WHERE (%s) = (%s)", t.name.Sanitize(), t.keys.list(asName), strings.Join(parameters, ", "))
}

// create creates a missing table. IF NOT EXISTS alone needs the privilege to create tables even if the table exists, and
// fails if two processes run it at the same time. All tables have one lock, because a table has names with and without its schema.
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
