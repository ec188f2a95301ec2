// Package admin performs maintenance on the data that an app stores in its cluster. It backs the leat command and the
// flags of package maintenance, and you can call it from your own deploy scripts.
//
//   - [CreateTopics] creates the topics that a topology reads and writes.
//   - [ComparePlan] checks whether a new version can use the deployed version's state.
//   - [Reset] deletes a stopped app's state and rewinds its inputs.
//   - [Rescale] spreads a stopped app over more partitions.
//   - [Save] writes a savepoint of an app, and [Restore] loads it into the same cluster or another one.
//   - [Prune] deletes internal topics that an app no longer uses.
//   - [Redrive] makes an app reprocess its dead letters.
//   - [RestartSource] makes a source read its input from the beginning.
//
// Each function takes the app's [stream.Config] and opens its own connection. Set the DryRun option to see the report
// without changing anything.
//
// An app's own user can edit the app's stored plan and its savepoints. So even with an administrator's credentials, these
// functions touch only the app's internal topics, what that user may access, and the topics in the plan that you pass or in
// [stream.Config.AllowTopics]. They never delete a topic that isn't one of the app's internal ones.
package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/entity/follow"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/process/member"
	"github.com/leatlog/leat/topology"
)

func connect(cfg stream.Config) (*client.Client, error) {
	if len(cfg.Bootstrap) == 0 {
		return nil, errors.New("stream: Config.Bootstrap is empty: set the address, HOST:PORT, of at least one broker")
	}
	if _, known := record.ParseCodec(cfg.Compression); !known && cfg.Compression != "" {
		return nil, fmt.Errorf("stream: Config.Compression is %q: use none, gzip, snappy, lz4 or zstd", cfg.Compression)
	}
	cfg.Logger = cfg.Logger.With().Str("app", cfg.AppID).Logger()
	return follow.Connect(cfg, cfg.AppID)
}

// codec returns the compression codec. connect must already have validated cfg.
func codec(cfg stream.Config) record.Codec {
	codec, _ := record.ParseCodec(cmp.Or(cfg.Compression, record.CodecSnappy.String()))
	return codec
}

// namedBy returns the topics that the caller has named. p is the caller's plan, or nil.
func namedBy(cfg stream.Config, p *topology.Plan, purpose scope.Purpose) scope.Named {
	named := scope.Named{Topics: cfg.AllowTopics, Purpose: purpose}
	if p != nil {
		named.Program = manifest.New(plan.Open(p).For(cfg.AppID), cfg.AppID, nil)
	}
	return named
}

// inScope connects, and runs an operation in a context in which the app's stored data can't steer it to other teams' topics.
// what describes the operation in its errors.
func inScope[R any](ctx context.Context, cfg stream.Config, named scope.Named, what string,
	run func(context.Context, offline.App) (*R, error),
) (*R, error) {
	c, err := connectToApp(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, err = scope.Enter(ctx, c, cfg.AppID, named)
	if err != nil {
		return nil, err
	}
	report, err := run(ctx, offline.App{
		ID: cfg.AppID, Client: c, Log: cfg.Logger, Writer: offline.WriterConfig{Codec: codec(cfg)}, AtLeastOnce: cfg.Guarantee == stream.AtLeastOnce,
	})
	if err != nil {
		return nil, fmt.Errorf("stream: %s: %w", what, err)
	}
	return report, nil
}

// connectToApp returns a client for an operation that needs Config.AppID.
func connectToApp(cfg stream.Config) (*client.Client, error) {
	if err := member.CheckAppID(cfg.AppID); err != nil {
		return nil, err
	}
	return connect(cfg)
}
