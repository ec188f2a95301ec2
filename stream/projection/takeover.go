package projection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/pause"
)

const (
	// A version has caught up if it is at most acceptedLag and acceptedCommits commit intervals behind its inputs.
	acceptedLag     = 2 * time.Second
	acceptedCommits = 10
	// firstPause and longestPause limit the time between two attempts to take over.
	firstPause, longestPause = 100 * time.Millisecond, 10 * time.Second
)

// takeOverWhenReady makes a new version the current one when it has caught up. It ends early if the version stops, or if another process
// has done that.
func (r *runner) takeOverWhenReady(i *instance) {
	log := r.log.With().Int("version", i.number).Logger()
	log.Info().Str("app", i.config.AppID).Msg("building the version; it takes over when it has caught up")
	select {
	case <-i.ready:
	case <-i.ctx.Done():
	}
	for wait := firstPause; i.ctx.Err() == nil && r.current() < i.number; wait = min(2*wait, longestPause) {
		obstacle, err := r.obstacle(i.ctx, i)
		if err == nil && obstacle == "" {
			err = r.takeOver(i.ctx, i)
		}
		switch {
		case i.ctx.Err() != nil:
		case err != nil:
			log.Warn().Err(err).Msg("the takeover has failed and will be tried again")
		case obstacle != "":
			log.Info().Msg("the version does not take over yet: " + obstacle)
		}
		pause.For(i.ctx, wait)
	}
}

// obstacle waits until a version has processed what its inputs contain now. It returns the reason why it cannot take over then, or "".
func (r *runner) obstacle(ctx context.Context, i *instance) (string, error) {
	began := time.Now()
	ends, err := r.ends(ctx, i.inputs)
	if err != nil {
		return "", err
	}
	if err := i.app.Await(ctx, ends...); err != nil {
		return "", err
	}
	if lag := time.Since(began); lag > acceptedLag+acceptedCommits*cmp.Or(i.config.CommitInterval, 100*time.Millisecond) {
		return fmt.Sprintf("it may be %v behind its input", lag.Round(time.Second)), nil
	}
	old := r.instance(r.current())
	if old == nil || old == i {
		return "", nil
	}
	if !isClosed(old.ready) && old.ctx.Err() == nil { // its group may not count this process yet
		return fmt.Sprintf("version %d is still starting", old.number), nil
	}
	needed, oldErr := r.processes(ctx, old)
	running, err := r.processes(ctx, i)
	if running < needed {
		return fmt.Sprintf("it runs in %d of the %d processes that run version %d", running, needed, old.number), errors.Join(oldErr, err)
	}
	return "", errors.Join(oldErr, err)
}

// ends returns the ends of all partitions of some topics.
func (r *runner) ends(ctx context.Context, names []string) (positions []stream.Position, err error) {
	partitions, err := r.topic.Client.Partitions(ctx, names...)
	if err != nil {
		return nil, err
	}
	ends, err := r.topic.Client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for p, end := range ends {
		positions = append(positions, stream.Position{Topic: p.Topic, Partition: p.Partition, Offset: end})
	}
	return positions, err
}

// processes returns the number of processes that run a version.
func (r *runner) processes(ctx context.Context, i *instance) (int, error) {
	group, err := r.topic.Client.DescribeGroup(ctx, i.config.AppID)
	if errors.Is(err, client.ErrUnknownGroup) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return len(group.Members), nil
}

// takeOver calls the function of the version and then records the takeover. In the other order, a crash could skip the function.
func (r *runner) takeOver(ctx context.Context, i *instance) error {
	if err := r.topic.Sync(ctx); err != nil || r.current() >= i.number {
		return err
	}
	if i.takeOver != nil {
		if err := i.takeOver(ctx); err != nil {
			return fmt.Errorf("the function of OnTakeover: %w", err)
		}
	}
	return r.topic.Append(ctx, plan.Record{Key: []byte(strconv.Itoa(i.number)), Value: []byte(i.config.AppID)})
}
