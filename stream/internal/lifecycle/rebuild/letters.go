package rebuild

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/redrive"
)

// Letters manages the topics in which an app's rollbacks keep their dead letters. See rollback.go in package redrive.
type Letters struct {
	Client *client.Client
	App    string
	// DeadLetters lists the app's own dead-letter topics.
	DeadLetters []string
	// Replication is the replication factor for new topics, or -1 for the cluster's default.
	Replication int16
	Log         zerolog.Logger
}

// CreateTopic creates a rebuild's topic, if the rebuild needs one.
func (l Letters) CreateTopic(ctx context.Context, r *deploy.Rebuild) error {
	name := r.Scope().LettersTopic
	if name == "" {
		return nil
	}
	err := plantopic.Create(ctx, l.Client, client.NewTopic{Name: name, Partitions: 1, Replication: l.Replication, Config: plantopic.Config("delete")})
	if errors.Is(err, client.ErrTopicExists) {
		return nil
	}
	return err
}

// Return redrives a rebuild's letters if the app has adopted that rebuild. Any process may call it, any number of times.
func (l Letters) Return(ctx context.Context, id string) error {
	topic := plan.RebuildLetters(l.App, id)
	if found, err := l.Client.Topics(ctx, topic); err != nil || found[topic] == nil {
		return err
	}
	m, err := plantopic.ReadManifest(ctx, l.Client, l.App)
	if err != nil || m == nil {
		return err
	}
	rollback, isAdopted := m.RollbackOf(id)
	if !isAdopted {
		return nil
	}
	options := redrive.Options{App: l.App, Topic: topic, Replication: l.Replication, Now: time.Now}
	adopted := redrive.Adopted{Rollback: rollback, RebuildApp: plan.RebuildApp(l.App, id), DeadLetters: l.DeadLetters}
	records, err := redrive.AfterRollback(ctx, l.Client, options, adopted)
	if err != nil {
		return fmt.Errorf("redrive the records that the rollback's stores lack, from topic %s: %w", topic, err)
	}
	if records > 0 {
		l.Log.Warn().Int64("records", records).
			Msg("redriving the records that the rollback's stores lack; those on which this version fails will become dead letters")
	}
	return nil
}
