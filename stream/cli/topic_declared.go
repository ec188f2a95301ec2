package cli

import (
	"cmp"
	"context"

	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/decode"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/lifecycle/declared"
)

// TopicOwners returns the owners of the topics that Leat has created for apps and entities.
func (Apps) TopicOwners(ctx context.Context, s *command.Session) (map[string]inspect.Owner, error) {
	plans, readErr := readPlans(ctx, s)
	owners, err := plans.Owners(ctx, s.Client)
	return owners, cmp.Or(readErr, err)
}

// TopicFormats returns the formats that apps declare for a topic.
func (Apps) TopicFormats(ctx context.Context, s *command.Session, topic string) (decode.Formats, error) {
	plans, readErr := readPlans(ctx, s)
	formats, err := plans.Formats(ctx, s.Client, topic)
	return formats, cmp.Or(readErr, err)
}

// readPlans reads the plans of all apps. It gives up after --timeout, so that one app's unavailable plan can't block a command.
func readPlans(ctx context.Context, s *command.Session) (declared.Plans, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	topics, err := s.TopicNames(ctx)
	if err != nil {
		return nil, err
	}
	return declared.Read(ctx, s.Client, topics)
}
