package plan

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
)

// Deployed is what a task commits about deploys.
type Deployed struct {
	// Backfilled is the generation up to which the task has done its backfills.
	Backfilled int64
	// Table is the [Backfill.ID] of the one in progress, or 0. Next is the key at which that continues.
	Table uint32
	Next  string
	// Fields is the last generation whose added fields can be in the stores of the task, see fields.go.
	Fields int64
}

func (d Deployed) text() string {
	return fmt.Sprintf("%d,%d,%d,%s", d.Backfilled, d.Fields, d.Table, base64.RawURLEncoding.EncodeToString([]byte(d.Next)))
}

func parseDeployed(text string) (d Deployed) {
	if parts := strings.Split(text, ","); len(parts) == 4 {
		d.Backfilled, _ = strconv.ParseInt(parts[0], 10, 64)
		d.Fields, _ = strconv.ParseInt(parts[1], 10, 64)
		table, _ := strconv.ParseUint(parts[2], 10, 32)
		next, _ := base64.RawURLEncoding.DecodeString(parts[3])
		d.Table, d.Next = uint32(table), string(next)
	}
	return d
}
