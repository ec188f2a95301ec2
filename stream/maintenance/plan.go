package maintenance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/leatlog/leat/stream/admin"
)

// The values of --plan.
const (
	planText   = "text"
	planJSON   = "json"
	planExport = "export"
)

// ErrIncompatiblePlan is returned when --plan finds that the topology can't use the deployed app's state.
var ErrIncompatiblePlan = errors.New("the program would refuse to start: see the plan above")

// showPlan compares the plan with the one that ran last, and prints the result.
func (j *job) showPlan(ctx context.Context, format string) error {
	compared, err := admin.ComparePlan(ctx, j.built, *j.config)
	if err != nil {
		return err
	}
	switch format {
	case planExport:
		encoded, err := compared.Export()
		if err == nil {
			_, err = fmt.Fprintf(j.stdout, "%s\n", encoded)
		}
		return err
	case planJSON:
		e := json.NewEncoder(j.stdout)
		e.SetIndent("", "  ")
		e.SetEscapeHTML(false)
		err = e.Encode(compared)
	default:
		_, err = fmt.Fprint(j.stdout, compared)
	}
	if err == nil && !compared.Compatible() {
		err = ErrIncompatiblePlan
	}
	return err
}
