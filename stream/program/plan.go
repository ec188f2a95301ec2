package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

// The values of --plan.
const (
	planText   = "text"
	planJSON   = "json"
	planExport = "export"
)

// ErrIncompatiblePlan is returned when --plan finds that the topology can't use the deployed app's state.
var ErrIncompatiblePlan = errors.New("the program would refuse to start: see the plan above")

// showPlan compares the plan with the one that ran last, and writes the result to out.
func showPlan(ctx context.Context, format string, plan *topology.Plan, config stream.Config, out io.Writer) error {
	compared, err := admin.ComparePlan(ctx, plan, config)
	if err != nil {
		return err
	}
	switch format {
	case planExport:
		encoded, err := compared.Export()
		if err == nil {
			_, err = fmt.Fprintf(out, "%s\n", encoded)
		}
		return err
	case planJSON:
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		e.SetEscapeHTML(false)
		err = e.Encode(compared)
	default:
		_, err = fmt.Fprint(out, compared)
	}
	if err == nil && !compared.Compatible() {
		err = ErrIncompatiblePlan
	}
	return err
}
