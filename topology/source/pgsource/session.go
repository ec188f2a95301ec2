package pgsource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// session holds a database's connections to one server. It lasts while any source is reading, or until it fails, which also
// ends the sources' calls to Read.
//
// A session does each of its two steps when a source first asks for it. So a source can check the server's settings before the
// session connects for replication, and the server's history before the session creates a slot.
type session struct {
	db      *database
	pool    *pgxpool.Pool
	ctx     context.Context
	stop    context.CancelCauseFunc
	running sync.WaitGroup
	readers int // protected by db.mu

	identifying, leading step
	// server is set by identifying, and the others by leading.
	server server
	lead   *lead
	// slotLoss explains why the session had to create the slot. It is empty if the slot existed.
	slotLoss string

	mu sync.Mutex
	// awaited lists the members that may still want to join the lead at its start. gathered is closed once it is empty.
	awaited  []*member
	gathered chan struct{}
}

// step is work that a session does once.
type step struct {
	begin sync.Once
	done  chan struct{} // closed if the work has succeeded
}

// enter returns the database's session, and begins one if necessary. Call leave when you're done.
func (db *database) enter() (*session, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.session == nil || db.session.ctx.Err() != nil {
		pool, err := pgxpool.NewWithConfig(context.Background(), db.config.Copy()) // it connects only when it is used
		if err != nil {
			return nil, err
		}
		s := &session{
			db: db, pool: pool, identifying: step{done: make(chan struct{})}, leading: step{done: make(chan struct{})},
			awaited:  slices.DeleteFunc(slices.Clone(db.members), func(m *member) bool { return claim(m.claim.Load()) == claimsNothing }),
			gathered: make(chan struct{}),
		}
		s.ctx, s.stop = context.WithCancelCause(context.Background())
		db.session = s
	}
	db.session.readers++
	return db.session, nil
}

func (s *session) leave() {
	s.db.mu.Lock()
	s.readers--
	isLast := s.readers == 0
	if isLast && s.db.session == s {
		s.db.session = nil
	}
	s.db.mu.Unlock()
	if isLast {
		s.stop(nil)
		s.running.Wait()
		s.pool.Close()
	}
}

// await starts a step if necessary, and waits for it. ctx must end with the session.
func (s *session) await(ctx context.Context, st *step, work func(context.Context) error) error {
	st.begin.Do(func() {
		s.running.Go(func() {
			if err := work(s.ctx); err != nil {
				s.stop(err)
				return
			}
			close(st.done)
		})
	})
	select {
	case <-st.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// awaitServer waits until s.server is known.
func (s *session) awaitServer(ctx context.Context) error {
	return s.await(ctx, &s.identifying, s.identify)
}

// awaitLead waits until the permanent slot exists, and s.lead is set.
func (s *session) awaitLead(ctx context.Context) error {
	if err := s.awaitServer(ctx); err != nil {
		return err
	}
	return s.await(ctx, &s.leading, s.startLead)
}

// stopWaitingFor lets the lead begin without waiting for a member any longer.
func (s *session) stopWaitingFor(m *member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaited = slices.DeleteFunc(s.awaited, func(other *member) bool { return other == m })
	select {
	case <-s.gathered:
	default:
		if len(s.awaited) == 0 {
			close(s.gathered)
		}
	}
}

// identify finds out which server the session has reached, and whether the app may replicate from it.
func (s *session) identify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	var standbys synchronousStandbys
	if err := s.pool.QueryRow(ctx, "SELECT "+synchronousColumns).Scan(&standbys.setting, &standbys.ownName); err != nil {
		return err
	}
	if err := s.refuseSynchronous(ctx, standbys); err != nil {
		return err
	}
	conn, system, err := s.dialForReplication(ctx)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	s.server, err = describeServer(ctx, conn, system)
	return err
}

var errOtherServer = errors.New("the URL now leads to another server, probably after a failover")

// connectForReplication opens a connection that speaks the replication protocol. If it reaches another server than the
// session's, the session fails.
func (s *session) connectForReplication(ctx context.Context) (*pgconn.PgConn, error) {
	conn, system, err := s.dialForReplication(ctx)
	if err != nil {
		return nil, err
	}
	if digest(system.SystemID) != s.server.system || system.Timeline != s.server.timeline {
		s.stop(errOtherServer)
		return nil, errors.Join(errOtherServer, conn.Close(ctx))
	}
	return conn, nil
}

func (s *session) dialForReplication(ctx context.Context) (conn *pgconn.PgConn, system pglogrepl.IdentifySystemResult, err error) {
	config := s.pool.Config().ConnConfig.Config
	config.RuntimeParams["replication"] = "database"
	conn, err = pgconn.ConnectConfig(ctx, &config)
	if err != nil {
		return nil, system, err
	}
	system, err = pglogrepl.IdentifySystem(ctx, conn)
	if err != nil {
		return nil, system, errors.Join(fmt.Errorf("identify the server: %w", err), conn.Close(ctx))
	}
	return conn, system, nil
}
