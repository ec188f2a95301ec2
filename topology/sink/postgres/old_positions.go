package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgxpool"
)

// convertPositions adds the column last_table to a position table of the releases afc7905 and 5b39a483. Each position's next
// batch fills it in. The function looks first, because even with IF NOT EXISTS, only the table's owner may run the statement.
func (t table) convertPositions(ctx context.Context, pool *pgxpool.Pool) error {
	const hasColumn = `SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'last_table')`
	var isConverted bool
	if err := pool.QueryRow(ctx, hasColumn, t.positions).Scan(&isConverted); err != nil || isConverted {
		return err
	}
	addColumn := "ALTER TABLE " + t.positions + " ADD COLUMN IF NOT EXISTS last_table text"
	if _, err := pool.Exec(ctx, addColumn); err != nil {
		return fmt.Errorf("add a column to the positions of an earlier release: %w: as the table's owner, run %s", err, addColumn)
	}
	return nil
}
