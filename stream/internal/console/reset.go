package console

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

type resetData struct {
	Group string         `json:"group"`
	Moves []inspect.Move `json:"moves"`
	// Plan is Moves encoded as JSON. The form posts it back, so that exactly the previewed offsets are committed.
	Plan string `json:"plan,omitempty"`
	// Refusal is the reason why the offsets cannot be changed now.
	Refusal string `json:"refusal,omitempty"`

	Topics  []string `json:"-"`
	Mistake string   `json:"-"`
}

// Effect describes what a move means for the consumers.
func (resetData) Effect(m inspect.Move) string {
	switch {
	case m.From < 0:
		return "First commit"
	case m.To > m.From:
		return "Skips " + count(m.To-m.From, "record")
	case m.To < m.From:
		return "Repeats " + count(m.From-m.To, "record")
	}
	return "No change"
}

// resetPage previews an offset reset, based on the "to", "topic" and "partition" parameters.
func resetPage(ctx context.Context, r *request) (any, error) {
	d := &resetData{Group: r.name("group"), Moves: []inspect.Move{}}
	g, err := r.client.DescribeGroup(ctx, d.Group)
	if err != nil {
		return nil, err
	}
	if err := plantopic.RefuseMove(ctx, r.client, d.Group); err != nil {
		d.Refusal = errorText(err)
	} else if len(g.Members) > 0 {
		d.Refusal = "the group has " + count(len(g.Members), "member") + ": stop its consumers before you reset the offsets"
	}
	committed, err := r.client.CommittedOffsets(ctx, d.Group, nil)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(committed, func(p client.Partition, _ client.Offset) bool { return r.console.excludes(p.Topic) })
	for p := range committed {
		d.Topics = append(d.Topics, p.Topic)
	}
	slices.Sort(d.Topics)
	d.Topics = slices.Compact(d.Topics)
	if r.FormValue("to") != "" {
		d.Mistake, err = r.mistake(d.preview(ctx, r, committed))
	}
	return d, err
}

func (d *resetData) preview(ctx context.Context, r *request, committed map[client.Partition]client.Offset) error {
	to, err := parseTarget(r.FormValue("to"))
	if err != nil {
		return invalid("%v", err)
	}
	partitions := slices.Collect(maps.Keys(committed))
	if name := r.FormValue("topic"); name != "" {
		t, err := r.topic(ctx, name)
		if err != nil {
			return err
		}
		partitions = t.All()
	}
	if only := r.FormValue("partition"); only != "" {
		partitions = slices.DeleteFunc(partitions, func(p client.Partition) bool { return fmt.Sprint(p.Partition) != only })
	}
	if len(partitions) == 0 {
		return invalid("the group has no offsets in these partitions: choose others")
	}
	moves, err := inspect.PlanReset(ctx, r.client, d.Group, committed, partitions, to)
	if err != nil {
		return err
	}
	d.Moves = moves
	text, err := json.Marshal(moves)
	d.Plan = string(text)
	return err
}

// reset commits the previewed offsets. It doesn't recompute them, because targets such as "end" and "1h" may have
// moved since the preview.
func reset(ctx context.Context, r *request) (result any, next string, err error) {
	group := r.name("group")
	var moves []inspect.Move
	if json.Unmarshal([]byte(r.FormValue("plan")), &moves) != nil || len(moves) == 0 {
		return nil, "", invalid("invalid plan: preview the reset, and submit the plan that it returns")
	}
	committed, err := r.client.CommittedOffsets(ctx, group, nil)
	if err != nil {
		return nil, "", err
	}
	if err := plantopic.RefuseMove(ctx, r.client, group); err != nil {
		return nil, "", statusError{http.StatusConflict, errorText(err)}
	}
	for _, m := range moves {
		if r.console.excludes(m.Topic) || m.To < 0 {
			return nil, "", invalid("invalid plan: preview the reset, and submit the plan that it returns")
		}
		if o, ok := committed[client.Partition{Topic: m.Topic, Partition: m.Partition}]; ok != (m.From >= 0) || (ok && o.Offset != m.From) {
			return nil, "", statusError{http.StatusConflict, "the group's offsets have changed since the preview: preview the reset again"}
		}
	}
	return map[string]any{"moves": moves}, link("groups", group), inspect.Reset(ctx, r.client, group, moves)
}
