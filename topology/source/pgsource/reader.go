package pgsource

import (
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/topology/source"
)

// reader holds the state of one call to Read.
type reader struct {
	*member
	*session
	db          *database
	out         output
	publication string // the one that has the table
	position    position
	encoded     []byte // a buffer for the position
	lastXID     uint32 // the ID of the last transaction that the server has sent
}

// errStale means that rows may have changed without the source receiving those changes. A table then needs a new snapshot, and
// a stream of inserts has to stop.
var errStale = errors.New("changes may have been missed")

// read implements source.Source.Read.
func (m *member) read(owned context.Context, from []byte, out output) error {
	start, err := decodePosition(from)
	if err != nil {
		return err
	}
	m.hasRead.Store(true)
	m.committed.Store(uint64(start.LSN))
	s, err := m.db.enter()
	if err != nil {
		return err
	}
	defer s.leave()
	defer s.stopWaitingFor(m)
	ctx, stop := context.WithCancelCause(owned)
	defer stop(nil)
	defer context.AfterFunc(s.ctx, func() { stop(context.Cause(s.ctx)) })()

	r := &reader{member: m, session: s, db: m.db, out: out, publication: m.db.names.publication(m.mapping.isTable()), position: start}
	err = r.run(ctx)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	m.badRow, _ = errors.AsType[*badRow](err)
	if errors.Is(err, errRestored) {
		m.db.isRestored.Store(true)
		s.stop(errRestored)
		err = r.noteRestore()
	}
	cannotContinue := !r.position.hasSnapshot() || errors.Is(err, source.ErrCannotResume)
	if cannotContinue && owned.Err() == nil {
		m.setClaim(claimsNothing)
	}
	return err
}

// run only returns with an error.
func (r *reader) run(ctx context.Context) error {
	if r.position.hasSnapshot() {
		r.setClaim(claimsAll)
		if err := r.checkHistory(ctx); err != nil {
			return err
		}
	}
	for {
		var err error
		switch {
		case !r.position.hasSnapshot():
			err = r.load(ctx)
		case r.position.HasOwnSlot:
			err = r.leaveOwnSlot(ctx)
		default:
			err = r.follow(ctx)
		}
		if errors.Is(err, errStale) {
			err = r.discardPosition(ctx, err)
		}
		if err != nil {
			return err
		}
	}
}

// discardPosition makes a table reload.
func (r *reader) discardPosition(ctx context.Context, reason error) error {
	if !r.mapping.isTable() {
		return cannotResume("%v; stop deleting the table's rows now, because starting over only emits the rows that it has then, "+
			"or none with pgsource.OnlyNewRows", reason)
	}
	host := r.out.Host()
	host.Logger.Warn("reloading a PostgreSQL table", "table", r.mapping.table.Sanitize(), "reason", reason.Error())
	if errors.Is(reason, errGap) { // unlike a migration, this isn't routine
		r.warnOfReload(host, fmt.Errorf("the table is being reloaded, because %w", reason))
	}
	r.position = position{Snapshots: r.position.Snapshots}
	return r.awaitVisible(ctx, r.lastXID)
}

// noteRestore stores that the server was restored, and returns the error that stops the source.
func (r *reader) noteRestore() error {
	if r.position.hasSnapshot() {
		r.position.IsRestored = true
		if err := r.commit(); err != nil {
			return err
		}
	}
	return r.db.lostHistory(errRestored)
}

func (r *reader) checkpoint() (err error) {
	r.encoded, err = r.position.appendTo(r.encoded[:0])
	if err != nil {
		return err
	}
	return r.out.Checkpoint(r.encoded)
}

// commit makes the position durable.
func (r *reader) commit() error {
	if err := r.checkpoint(); err != nil {
		return err
	}
	return r.out.Commit()
}
