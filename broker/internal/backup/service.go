package backup

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/health"
)

// Service is a node's part in the backup. It uploads the partitions that the node leads, and it coordinates the rounds
// while the node is the active controller. It is safe for concurrent use.
type Service struct {
	cfg      Config
	uploader uploader

	mu     sync.Mutex
	status health.Backup
	// wake ends the pause before the next round. waiters are called after that round.
	wake    func()
	waiters []func()
}

// New returns a service that answers the coordinator, but doesn't coordinate until Run is called.
func New(cfg Config) *Service {
	cfg.Limits.fill()
	s := &Service{cfg: cfg, wake: func() {}}
	s.uploader.cfg = new(cfg)
	s.uploader.bucket = anchoredBucket{Bucket: cfg.Bucket, manifest: s.uploader.newest.Load}
	s.uploader.cfg.Bucket = s.uploader.bucket
	s.uploader.receipts.cfg = &s.cfg
	s.status = cfg.initialStatus()
	return s
}

// initialStatus describes a backup of which nothing is known yet.
func (c *Config) initialStatus() health.Backup {
	return health.Backup{URL: c.URL, Due: c.Now().Add(c.maxAge())}
}

// standbyPause is how often a node checks whether it has become the active controller.
const standbyPause = time.Second

// Run runs rounds whenever this node is the active controller. It returns when the node stops.
func (s *Service) Run() {
	c := &coordinator{cfg: &s.cfg, ask: s.ask}
	for pause := time.Duration(0); ; {
		waiters, running := s.pause(pause)
		if !running {
			return
		}
		pause = min(s.cfg.Interval, standbyPause)
		if epoch, leads := s.cfg.Cluster.Leads(); leads {
			status := s.Status()
			pause = c.step(epoch, status)
			s.setStatus(*status)
		} else {
			c.forget()
		}
		for _, wake := range waiters {
			wake()
		}
	}
}

// pause waits until d has passed or Flush is called. It returns the callers of Flush.
func (s *Service) pause(d time.Duration) (waiters []func(), running bool) {
	var stopTimer func() bool
	running = s.cfg.Wait(func(wake func()) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.waiters) > 0 {
			d = 0
		}
		s.wake = wake
		stopTimer = s.cfg.AfterFunc(d, wake)
	})
	stopTimer()
	s.mu.Lock()
	defer s.mu.Unlock()
	waiters = s.waiters
	s.waiters = nil
	return waiters, running && s.cfg.Context.Err() == nil
}

// Flush runs a round now, and waits for it for at most the given time. It reports whether the backup then has all
// records that were acknowledged before the call. It has no effect unless this node is the active controller.
func (s *Service) Flush(atMost time.Duration) bool {
	began := s.cfg.Now()
	s.uploader.isFlushing.Store(true)
	defer s.uploader.isFlushing.Store(false)
	var stopTimer func() bool
	s.cfg.Wait(func(wake func()) {
		s.mu.Lock()
		defer s.mu.Unlock()
		stopTimer = s.cfg.AfterFunc(atMost, wake)
		s.waiters = append(s.waiters, wake)
		s.wake()
	})
	stopTimer()
	return !s.Status().Newest.Before(began)
}

// Close stops this node's uploads. Cancel Config.Context first.
func (s *Service) Close() { s.uploader.close() }

// Status describes the backup as far as this node knows. It returns nil if the node takes no part in a backup.
func (s *Service) Status() *health.Backup {
	if s.cfg.Bucket == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return new(s.status)
}

func (s *Service) setStatus(status health.Backup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

// Handle answers a message from the coordinator. It can block for a second.
func (s *Service) Handle(message []byte) []byte {
	q := &request{}
	err := messageDecoding.Unmarshal(message, q)
	var answer response
	if err == nil {
		answer, err = s.handle(q)
	}
	if err != nil {
		answer = response{Error: err.Error()}
	}
	return must(encoding.Marshal(answer)) // a response contains only plain data
}

func (s *Service) handle(q *request) (response, error) {
	if s.cfg.Bucket == nil {
		return response{}, errors.New("it was started without backup.url: restart it with the same --backup as the other nodes")
	}
	if q.Prepare != nil {
		s.setStatus(q.Prepare.Status)
	}
	return s.uploader.handle(q)
}

// asker sends a request to a broker.
type asker func(broker int32, q *request) (response, error)

func (s *Service) ask(broker int32, q *request) (response, error) {
	if broker == s.cfg.NodeID {
		return s.handle(q)
	}
	message, err := encoding.Marshal(q)
	if err != nil {
		return response{}, err
	}
	data, err := s.cfg.Cluster.Ask(broker, message, requestTimeout)
	if err != nil {
		return response{}, err
	}
	var answer response
	if err := messageDecoding.Unmarshal(data, &answer); err != nil {
		return response{}, fmt.Errorf("its answer is unreadable: %w", err)
	}
	if answer.Error != "" {
		return response{}, errors.New(answer.Error)
	}
	return answer, nil
}
