package eventlog

import (
	"context"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// note is a line in an export that is not an event. Exactly one field is set.
type note struct {
	Decided *decidedCommand `json:"decided,omitempty"`
	Pending *pendingWork    `json:"pending,omitempty"`
	// Incomplete is set if the export of a lost topic may have missed events.
	Incomplete bool `json:"incomplete,omitempty"`
}

// parseNote returns false if a line is not a note.
func parseNote(line []byte) (n note, ok bool) {
	err := jsonv2.Unmarshal(line, &n, jsonv2.RejectUnknownMembers(true))
	if n.Incomplete {
		return n, err == nil && n == note{Incomplete: true}
	}
	return n, err == nil && (n.Decided == nil) != (n.Pending == nil)
}

// MarkIncomplete writes the line that tells an import that events may be missing.
func MarkIncomplete(to io.Writer) error {
	return json.NewEncoder(to).Encode(note{Incomplete: true})
}

// pendingWork counts the unfinished work that an export has left behind.
type pendingWork struct {
	Timeouts int `json:"timeouts"`
	Calls    int `json:"calls"`
	Parked   int `json:"parked"`
	// TopicID identifies the topic that holds the work. If the importing entity still has that topic, nothing is lost.
	TopicID string `json:"topic_id"`
	// IsLost is set instead of the other fields if that topic was lost along with the events.
	IsLost bool `json:"lost,omitempty"`
}

func (p pendingWork) isEmpty() bool { return p.Timeouts+p.Calls+p.Parked == 0 }

func (p pendingWork) String() string {
	return fmt.Sprintf("pending work (timeouts: %d, calls: %d, parked messages: %d)", p.Timeouts, p.Calls, p.Parked)
}

const useSavepoint = "to keep that work, move the app with a savepoint (--save and --restore)"

func (l *Log) pendingTopic() string { return entityinfo.Pending.Of(l.Entity.Name) }

// exportNotes writes the outcomes of commands without events, and a count of the pending work.
//
// The before parameter is the work that was pending when the export started. It is reported even if a running app has
// since finished all work, because the resulting events may have missed the export.
func (l *Log) exportNotes(ctx context.Context, to io.Writer, before pendingWork) error {
	if err := l.exportOutcomes(ctx, to); err != nil {
		return err
	}
	work, err := l.countPending(ctx)
	if work.isEmpty() {
		work = before
	}
	if err != nil || work.isEmpty() {
		return err
	}
	l.Logger.Warn().Str("entity", l.Entity.Name).Msgf("the export leaves out the entity's %v: %s", work, useSavepoint)
	return json.NewEncoder(to).Encode(note{Pending: &work})
}

// ExportNotes writes the lines that follow the events, for an app that isn't processing.
func (l *Log) ExportNotes(ctx context.Context, to io.Writer) error {
	// If all topics were deleted, the import will see a new entity, so the file must tell it what else is lost.
	if err := l.checkPendingTopic(ctx); errors.Is(err, errPendingLost) {
		l.Logger.Warn().Str("entity", l.Entity.Name).Msg(err.Error())
		return errors.Join(l.exportOutcomes(ctx, to), json.NewEncoder(to).Encode(note{Pending: &pendingWork{IsLost: true}}))
	} else if err != nil {
		return err
	}
	quiet := *l
	quiet.Logger = zerolog.Nop() // the pending work stays in its topic, so there is no reason to advise a savepoint
	return quiet.exportNotes(ctx, to, pendingWork{})
}

func (l *Log) countPending(ctx context.Context) (pendingWork, error) {
	topics, err := l.Client.Topics(ctx, l.pendingTopic())
	topic := topics[l.pendingTopic()]
	if err != nil || topic == nil {
		return pendingWork{}, err
	}
	// A rescale moves rows only to higher partitions, so a moved row is read after its tombstone in the previous partition.
	rows := map[string]bool{}
	if err := l.Client.ReadTopic(ctx, topic.Name, func(r *plan.Record) error {
		if r.Value == nil {
			delete(rows, string(r.Key))
		} else {
			rows[string(r.Key)] = true
		}
		return nil
	}); err != nil {
		return pendingWork{}, err
	}
	counts := map[string]int{}
	for key := range rows {
		kind, _, _ := entityinfo.SplitPendingKey([]byte(key))
		counts[kind]++
	}
	return pendingWork{Timeouts: counts[entityinfo.TimeoutRow], Calls: counts[entityinfo.CallRow], Parked: counts[entityinfo.ParkedRow], TopicID: plantopic.TopicID(topic.ID)}, nil
}

// checkNote returns an error if a note is damaged, or if it shows that the import would lose pending work. It
// adds what is already lost to im.losses.
func (im *importing) checkNote(ctx context.Context, n note) error {
	switch {
	case n.Decided != nil:
		_, err := n.Decided.decode()
		return err
	case n.Pending != nil && !n.Pending.IsLost:
		return im.checkPending(ctx, n.Pending)
	case n.Pending != nil:
		im.losses = append(im.losses, errPendingLost.Error())
	case !im.recreates: // otherwise checkRescued finds out whether other exports in the file have filled the gaps
		im.losses = append(im.losses, "an export in the file was incomplete, and the cluster can't tell whether events are still missing, "+
			"so join the exports from all processes and state directories")
	}
	return nil
}

func (l *Log) checkPending(ctx context.Context, work *pendingWork) error {
	topics, err := l.Client.Topics(ctx, l.pendingTopic())
	if err != nil {
		return err
	}
	if here := topics[l.pendingTopic()]; here != nil && plantopic.TopicID(here.ID) == work.TopicID {
		return nil
	}
	if !l.AcceptLoss {
		return fmt.Errorf("the exported entity had %v, which an import would lose: %s; "+
			"if the export is all that you have, import it with --accept-lost-records (Config.AcceptLostRecords)", work, useSavepoint)
	}
	l.Logger.Warn().Str("entity", l.Entity.Name).Msgf("importing without the exported entity's %v: %s", work, useSavepoint)
	return nil
}

// warnIfSaga warns that imported keys have no pending timeouts, calls or commands. checkNote isn't enough, because a
// file from another tool contains no notes.
func (l *Log) warnIfSaga() {
	waits := func(t entityinfo.Type) bool { return t.Kind == "timeout" || t.Kind == "call" || t.Kind == "outcome" }
	if slices.ContainsFunc(l.Entity.Types, waits) {
		l.Logger.Warn().Str("entity", l.Entity.Name).Msg("imported events set no timeouts, make no calls and send no commands, " +
			"so a key that was waiting for one will not continue: " + useSavepoint)
	}
}
