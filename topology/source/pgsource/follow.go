package pgsource

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// follower reads the changes from one replication connection.
//
// It starts at the position's last transaction, or as close to it as the slot allows, and checks that the server repeats what
// was emitted before. Suppose the source has read up to LSN 200, and the server's disk is then restored to LSN 100. Once the
// server has written past 200 again, its LSNs and its slot look fine. Only the transactions in between reveal the restore.
type follower struct {
	*reader
	table     *table
	inspected time.Time
	relations map[uint32]relation

	current  transaction // zero between transactions
	received uint64      // the number of changes so far in the current transaction

	phase              phase
	probes             probeQueue
	lastIdleCheckpoint time.Time

	conn    *pgconn.PgConn
	sending sync.Mutex // guards writes to conn
}

// phase says how much of its starting position a follower has verified. It only moves forward.
type phase int

const (
	// awaitingLast: the server has yet to repeat the position's last transaction. This phase is skipped if the slot is past it.
	awaitingLast phase = iota
	// awaitingPosition: the server has yet to reach the position's LSN, and must send no other change before it.
	awaitingPosition
	// verified: the server has reached the position without contradicting it.
	verified
)

// follow emits the changes after the position, which must be committed. It only returns with an error.
func (r *reader) follow(ctx context.Context) error {
	r.out.Report("snapshots", float64(r.position.Snapshots))
	conn, err := r.connectForReplication(ctx)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	f := &follower{reader: r, conn: conn, relations: map[uint32]relation{}}
	if err := f.start(ctx); err != nil {
		return err
	}

	// The server disconnects a silent client, so status updates must continue while Emit blocks.
	ctx, stop := context.WithCancelCause(ctx)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	defer stop(nil)
	context.AfterFunc(ctx, func() { _ = conn.Conn().Close() }) // interrupts reads and writes
	reporting.Go(func() { stop(f.sendProbes(ctx)) })
	for {
		message, err := conn.Frontend().Receive()
		if err != nil {
			return fmt.Errorf("read replication slot %s: %w", r.slot, errors.Join(context.Cause(ctx), err))
		}
		if err := f.receive(ctx, message); err != nil {
			return err
		}
	}
}

func (f *follower) start(ctx context.Context) error {
	f.committed.Store(0) // confirming the position now would discard the WAL that verifies it
	if err := f.checkHistory(ctx, f.conn); err != nil {
		return err
	}
	options := pglogrepl.StartReplicationOptions{
		Mode:       pglogrepl.LogicalReplication,
		PluginArgs: []string{"proto_version '1'", "publication_names '" + f.slot + "'"},
	}
	startErr := pglogrepl.StartReplication(ctx, f.conn, f.slot, f.position.Last.CommitLSN, options)
	// If the slot is ahead of our position, the server silently starts there and skips changes. Check for that now that
	// we hold the slot, so that nobody else can move it.
	confirmed, err := f.checkSlot(ctx)
	if err != nil {
		return err
	}
	if startErr != nil {
		return fmt.Errorf("start replication: %w", startErr)
	}
	if confirmed > f.position.Last.CommitLSN {
		f.phase = awaitingPosition
	}
	return f.refreshTable(ctx)
}

func (f *follower) refreshTable(ctx context.Context) (err error) {
	f.table, err = f.inspect(ctx)
	if err != nil {
		return err
	}
	f.inspected = time.Now()
	return f.updateLayout(ctx, f.table)
}

// sendStatus confirms the committed position, and asks for a keepalive in return.
func (f *follower) sendStatus(ctx context.Context) error {
	f.sending.Lock()
	defer f.sending.Unlock()
	status := pglogrepl.StandbyStatusUpdate{WALWritePosition: pglogrepl.LSN(f.committed.Load()), ReplyRequested: true}
	return pglogrepl.SendStandbyStatusUpdate(ctx, f.conn, status)
}

func (f *follower) receive(ctx context.Context, message pgproto3.BackendMessage) error {
	if !f.inTransaction() && time.Since(f.inspected) >= pollInterval {
		if err := f.refreshTable(ctx); err != nil {
			return err
		}
	}
	switch m := message.(type) {
	case *pgproto3.CopyData:
		return f.receiveData(ctx, m.Data)
	case *pgproto3.ErrorResponse:
		return pgconn.ErrorResponseToPgError(m)
	case *pgproto3.NoticeResponse, *pgproto3.ParameterStatus:
		return nil
	}
	return errors.New("the server has ended replication, probably to shut down")
}

func (f *follower) receiveData(ctx context.Context, data []byte) error {
	if data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
		keepalive, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		if err != nil {
			return err
		}
		return f.keepalive(ctx, keepalive.ServerWALEnd, keepalive.ServerTime)
	}
	wal, err := pglogrepl.ParseXLogData(data[1:])
	if err != nil {
		return err
	}
	message, err := pglogrepl.Parse(wal.WALData)
	if err != nil {
		return err
	}
	switch m := message.(type) {
	case *pglogrepl.BeginMessage:
		f.current = transaction{m.FinalLSN, m.CommitTime.UnixMicro()}
		f.received = 0
		f.lastXID = m.Xid
	case *pglogrepl.CommitMessage:
		return f.commit(ctx, m.TransactionEndLSN)
	case *pglogrepl.RelationMessage:
		return f.addRelation(ctx, m)
	case *pglogrepl.InsertMessage, *pglogrepl.UpdateMessage, *pglogrepl.DeleteMessage, *pglogrepl.TruncateMessage:
		return f.receiveChange(ctx, m)
	}
	return nil
}

func (f *follower) inTransaction() bool { return f.current != transaction{} }

var errDiverged = cannotResume("the server's transactions differ from those that were read before; the database was restored to an earlier state")

// advance moves the position, once the server has sent all transactions that committed before lsn.
func (f *follower) advance(ctx context.Context, lsn pglogrepl.LSN) error {
	if f.phase == awaitingLast && lsn > f.position.Last.CommitLSN {
		return errDiverged
	}
	if f.phase == awaitingLast || lsn < f.position.LSN {
		return nil
	}
	if f.phase == awaitingPosition {
		f.phase = verified
		f.committed.Store(uint64(f.position.LSN))
		if err := f.sendStatus(ctx); err != nil {
			return err
		}
	}
	f.position.LSN = lsn
	return nil
}

func (f *follower) receiveChange(ctx context.Context, m pglogrepl.Message) error {
	f.received++
	if f.received == 1 {
		if err := f.firstChange(ctx); err != nil {
			return err
		}
	}
	if f.received <= f.position.Emitted {
		return nil
	}
	if err := f.apply(m); err != nil {
		return err
	}
	f.position.Emitted = f.received
	if f.received%checkpointRows == 0 {
		return f.checkpoint()
	}
	return nil
}

// firstChange makes the current transaction the position's last one. That doesn't happen at BEGIN, because servers before
// version 15 also send the transactions that don't touch the table.
func (f *follower) firstChange(ctx context.Context) error {
	switch {
	case f.current == f.position.Last:
		f.phase = max(f.phase, awaitingPosition)
	case f.phase == awaitingLast || f.current.CommitLSN < f.position.LSN:
		return errDiverged
	default:
		f.position.Last = f.current
		f.position.Emitted = 0
	}
	return f.advance(ctx, f.current.CommitLSN)
}

func (f *follower) commit(ctx context.Context, end pglogrepl.LSN) error {
	f.current = transaction{}
	if err := f.advance(ctx, end); err != nil {
		return err
	}
	if f.phase != verified || f.received == 0 {
		return nil
	}
	if err := f.checkpoint(); err != nil {
		return err
	}
	return f.reportProgress(end, time.Time{})
}

// keepalive handles the server's report that it has decoded the WAL up to an LSN. If the table is idle in a busy database, only
// these reports move the position, and so let the server discard WAL.
func (f *follower) keepalive(ctx context.Context, decoded pglogrepl.LSN, sentAt time.Time) error {
	if f.inTransaction() {
		return nil
	}
	if err := f.advance(ctx, decoded); err != nil {
		return err
	}
	if f.phase != verified {
		return nil
	}
	if uint64(decoded) > f.committed.Load() && time.Since(f.lastIdleCheckpoint) >= pollInterval {
		f.lastIdleCheckpoint = time.Now()
		if err := f.checkpoint(); err != nil {
			return err
		}
	}
	return f.reportProgress(decoded, sentAt)
}
