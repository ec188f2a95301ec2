package rescue

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/eventlog"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

const (
	// CopyPath is the query port's endpoint for [Guard.CopyOf]. Its parameter is "topic".
	CopyPath = "/copy"
	// LostHeader is the response header for [Copy.Lost].
	LostHeader = "Leat-Lost"
	// rebalanceWait limits how long an export waits for a rebalance, during which the processes' addresses are unknown.
	rebalanceWait = 30 * time.Second
	// longestSilence is how long a process may send nothing before an export continues without it.
	longestSilence = 2 * time.Minute
)

// Processes gives access to the query ports of an app's running processes.
type Processes struct {
	App         string
	Client      *client.Client
	Credentials status.Credentials
	Log         zerolog.Logger
}

// EachLine passes the processes' copies of a lost topic to a function, line by line. It asks all processes, even if some
// fail. It warns of any other topics that they have lost, because stopping them would destroy those copies.
func (ps Processes) EachLine(ctx context.Context, o catalog.Original, each func(line []byte) error) error {
	members, err := ps.members(ctx)
	if err != nil || len(members) == 0 {
		return err
	}
	ports, err := status.NewClient(ps.Credentials, ps.Log)
	if err != nil {
		return err
	}
	defer ports.Close()
	var failed []error
	lost := map[string]bool{}
	for _, m := range members {
		p := status.ProcessOf(ps.App, m)
		if err := fetchCopy(ctx, ports, p, o.Topic, lost, each); err != nil {
			failed = append(failed, fmt.Errorf("process %.100q on %s hasn't sent its copy: %w", p.ID, p.Host, err))
		}
	}
	delete(lost, o.Name)
	for name := range lost {
		ps.Log.Warn().Msgf("the processes have lost another topic: before you stop any of them, make sure that you have also run `--export-events %.300s=FILE`", name)
	}
	return errors.Join(failed...)
}

// WarnOfUnanswered logs the error of [Processes.EachLine], if any, for a topic that looks intact. The export succeeds
// anyway, because an ordinary export needs no access to the query ports.
func WarnOfUnanswered(log zerolog.Logger, unanswered error) {
	if unanswered != nil {
		log.Warn().AnErr("reason", unanswered).Msg("the topic looks intact, but not every process has confirmed that: " +
			"if one reports lost-topic, keep it running, and repeat the export with access to its query port")
	}
}

func (ps Processes) members(ctx context.Context) ([]client.GroupMember, error) {
	if ps.App == "" {
		return nil, nil
	}
	began := time.Now()
	for range pause.Every(ctx, 100*time.Millisecond) {
		group, err := plantopic.DescribeGroup(ctx, ps.Client, ps.App)
		if err != nil {
			return nil, err
		}
		if group.State == "Stable" || len(group.Members) == 0 || time.Since(began) > rebalanceWait {
			return group.Members, nil
		}
	}
	return nil, ctx.Err()
}

// fetchCopy reads one process's copy, and adds its [Copy.Lost] to lost.
func fetchCopy(ctx context.Context, ports *status.Client, p status.Process, topic string, lost map[string]bool, each func(line []byte) error) error {
	if p.Address == "" {
		return status.ErrNoPort
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(longestSilence, func() { cancel(context.DeadlineExceeded) })
	defer silence.Stop()
	parameters := url.Values{"app": {p.App}, "process": {p.ID}, "topic": {topic}}
	resp, err := ports.Stream(ctx, p.Address, CopyPath+"?"+parameters.Encode())
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.Header.Get(status.PortHeader) == "" {
		return errors.New("its address doesn't answer like a Leat process's query port")
	}
	for _, name := range resp.Header.Values(LostHeader) {
		lost[name] = true
	}
	if resp.StatusCode != http.StatusOK {
		refused := &status.Error{}
		if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<16)).Decode(refused); err != nil {
			return err
		}
		return refused
	}
	return EachLine(resp.Body, func(line []byte) error {
		silence.Reset(longestSilence)
		return each(line)
	})
}

// EachLine calls each for the non-empty lines of an export. It omits a line that a read error has cut short.
func EachLine(r io.Reader, each func(line []byte) error) error {
	s := bufio.NewScanner(r)
	s.Buffer(nil, eventlog.MaxLineBytes)
	for s.Scan() && s.Err() == nil {
		if len(s.Bytes()) == 0 {
			continue
		}
		if err := each(s.Bytes()); err != nil {
			return err
		}
	}
	return s.Err()
}
