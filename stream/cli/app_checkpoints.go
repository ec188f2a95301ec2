package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
)

// checkpointJSON is a committed offset, with either its decoded checkpoint or the decoding error.
type checkpointJSON struct {
	Topic     string             `json:"topic"`
	Partition int32              `json:"partition"`
	Offset    int64              `json:"offset"`
	Fields    []checkpoint.Field `json:"fields,omitempty"`
	Error     string             `json:"error,omitempty"`
}

// readCheckpoints returns an app's checkpoints. Unless all is set, it returns only the first unreadable one.
func readCheckpoints(ctx context.Context, s *command.Session, app string, all bool) ([]checkpointJSON, error) {
	committed, err := s.CommittedSoFar(ctx, app, nil)
	if err != nil {
		return nil, err
	}
	var checkpoints []checkpointJSON
	for _, p := range slices.SortedFunc(maps.Keys(committed), client.Partition.Compare) {
		fields, err := describeCheckpoint(committed[p])
		c := checkpointJSON{Topic: p.Topic, Partition: p.Partition, Offset: committed[p].Offset, Fields: fields}
		if err != nil {
			c.Error = plantopic.RefuseCheckpoint(app, p, err).Error()
		}
		if all {
			checkpoints = append(checkpoints, c)
		} else if err != nil {
			return []checkpointJSON{c}, nil
		}
	}
	return checkpoints, nil
}

func printCheckpoint(w io.Writer, c checkpointJSON) {
	fmt.Fprintf(w, "\ncheckpoint of %s-%d at offset %d\n", c.Topic, c.Partition, c.Offset)
	if c.Error != "" {
		command.Row(w, "  error:", c.Error)
	} else if len(c.Fields) == 0 {
		fmt.Fprintln(w, "  none, because another program has committed this offset")
	}
	for _, field := range c.Fields {
		command.Row(w, "  "+field.Name, field.Value)
	}
}

func describeCheckpoint(o client.Offset) ([]checkpoint.Field, error) {
	metadata, err := legacy.Reencode(o.Offset, o.Metadata)
	if err != nil {
		return nil, err
	}
	return checkpoint.Describe(metadata)
}
