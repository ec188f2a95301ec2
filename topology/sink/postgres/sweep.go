package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/leatlog/leat/topology/sink"
)

// keptKeys names the temporary table that holds the keys of the rows that survive a sweep.
var keptKeys = pgx.Identifier{"pg_temp", "leat_kept_keys"}

// Sweep implements [sink.Sweeper].
func (t *target[K, V, R]) Sweep(ctx context.Context, once sink.Partition, kept func(keep func([]sink.Record[K, V]) error) error) (deleted int64, err error) {
	name := t.table.name.Sanitize()
	keys := t.table.keys.list(asName)
	err = t.inTransaction(ctx, func(tx pgx.Tx) error {
		if err := t.table.advance(ctx, tx, once, 0, 1); err != nil {
			return err
		}
		if err := t.table.checkSoleWriter(ctx, tx, once.Topic); err != nil {
			return err
		}
		types, err := t.table.describe(ctx, tx)
		if err != nil {
			return err
		}
		// The columns get the table's types, so they round a key as the table does.
		create := fmt.Sprintf("CREATE TEMPORARY TABLE %s ON COMMIT DROP AS SELECT %s FROM %s WITH NO DATA", keptKeys.Sanitize(), keys, name)
		if _, err := tx.Exec(ctx, create); err != nil {
			return err
		}
		keep := func(records []sink.Record[K, V]) error { return t.table.copyKeys(ctx, tx, t.keysOf(records, types)) }
		if err := kept(keep); err != nil {
			return err
		}
		result, err := tx.Exec(ctx, fmt.Sprintf("DELETE FROM %s AS stored WHERE NOT EXISTS (SELECT FROM %s AS kept WHERE (%s) = (%s))",
			name, keptKeys.Sanitize(), t.table.keys.list("kept."+asName), t.table.keys.list("stored."+asName)))
		deleted = result.RowsAffected()
		return err
	})
	return deleted, err
}

// checkSoleWriter returns [sink.ErrShared] if a sink with another topic has written to the table.
func (t table) checkSoleWriter(ctx context.Context, tx pgx.Tx, topic string) error {
	var other string
	err := tx.QueryRow(ctx, `SELECT coalesce(min(topic), '') FROM `+t.positions+` WHERE last_table = $1 AND topic <> $2`,
		t.name[len(t.name)-1], topic).Scan(&other)
	if err != nil || other == "" {
		return err
	}
	return fmt.Errorf("%w: table %s also has rows from topic %s", sink.ErrShared, t.name.Sanitize(), other)
}

// keysOf formats the key columns of some records. It leaves out the keys that can't be formatted, because they have no row.
func (t *target[K, V, R]) keysOf(records []sink.Record[K, V], types columnTypes) (keys []change) {
	for _, r := range records {
		row, err := t.rows.ofKey(r.Key)
		if err != nil { // the function may need a real value
			row, err = t.rows.of(r)
		}
		if err != nil {
			continue
		}
		if values, err := types.texts(row, t.table.keys); err == nil {
			keys = append(keys, change{values: values})
		}
	}
	return keys
}

// copyKeys adds keys to keptKeys. It leaves out those that don't fit their columns, because they have no row either.
func (t table) copyKeys(ctx context.Context, tx pgx.Tx, keys []change) error {
	if len(keys) == 0 {
		return nil
	}
	kept := table{name: keptKeys, columns: t.keys}
	err := pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error { return kept.copy(ctx, savepoint.Conn().PgConn(), keys) })
	if !isInvalidRow(err) {
		return err
	}
	if len(keys) == 1 {
		return nil
	}
	half := len(keys) / 2
	if err := t.copyKeys(ctx, tx, keys[:half]); err != nil {
		return err
	}
	return t.copyKeys(ctx, tx, keys[half:])
}
