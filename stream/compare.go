package stream

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology"
)

// PlanComparison is the difference between a plan and the plan of the last run. As JSON it has all details.
type PlanComparison struct{ compared *plan.Comparison }

// ComparePlan compares a plan with the plan that the app of cfg ran last, as a start would do it. It
// changes nothing. The topics that the plan reads and writes must exist.
func ComparePlan(ctx context.Context, p *topology.Plan, cfg Config) (*PlanComparison, error) {
	cfg.Metrics = nil
	a, err := New(p, cfg)
	if err != nil {
		return nil, err
	}
	c, err := newClient(a.cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var compared *plan.Comparison
	if err = c.Ping(ctx); err == nil {
		compared, err = a.newTopics(c, nil).Compare(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("stream: app %q: %w", cfg.AppID, err)
	}
	return &PlanComparison{compared}, nil
}

// Compatible reports whether the app would start with the plan.
func (c *PlanComparison) Compatible() bool { return c.compared.Class != plan.Incompatible }

// String describes the differences.
func (c *PlanComparison) String() string { return c.compared.String() }

// MarshalJSON implements json.Marshaler.
func (c *PlanComparison) MarshalJSON() ([]byte, error) { return json.Marshal(c.compared) }

// Export returns the plan that was compared, for `leat topology plan --file`.
func (c *PlanComparison) Export() ([]byte, error) { return c.compared.Program.Encode() }
