package upstream

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

const (
	// A search lists all topics, so the pause between two searches grows with their number. It is also at least pauseFactor times as
	// long as the previous search took, and restFactor times longer while the reader is at rest.
	searchPause, searchPausePerTopic = time.Second, 20 * time.Millisecond
	pauseFactor, restFactor          = 4, 40
	// firstRetryPause follows an incomplete search. It doubles with each further one.
	firstRetryPause = 100 * time.Millisecond
	// promptSearch is how long the reader's snapshots wait for a search. On a healthy cluster, a new upstream app thus counts for the
	// very records that have started the search.
	promptSearch = 200 * time.Millisecond
	// longestSearch leaves room for the two steps that have timeouts of their own.
	longestSearch = 3 * client.LongestAdaptiveTimeout
)

// searcher runs [Directory.Find] in the background, because a search needs brokers that the reader otherwise doesn't depend on.
// Each search also keeps the reader's [progress.UpstreamStall] values in its plan topic.
type searcher struct {
	// Only the running search may use directory.
	directory *Directory
	now       func() time.Time
	// denied lists the apps whose grants the next search must check again.
	denied []string

	// results and cancel are nil unless a search is running.
	results chan searchResult
	cancel  context.CancelFunc
	// endedAt is when the last search ended, and pause is the time until a busy reader's next search. wasBusy is set if the reader has
	// had work since, or if the search was incomplete.
	endedAt time.Time
	pause   time.Duration
	wasBusy bool
	// retryPause is the last pause if the search was incomplete, and otherwise 0.
	retryPause time.Duration
	// hasRecalled is set once the stored stalls were read. stored has the stalls that were last read or written.
	hasRecalled bool
	stored      []progress.UpstreamStall
}

type searchResult struct {
	Found
	err  error
	took time.Duration
	// stalls has the stalls that the search has read, and written those that it has stored. stallsErr is the error of either.
	stalls, written []progress.UpstreamStall
	hasRecalled     bool
	stallsErr       error
}

// poll starts a search if one is due, and returns the result of a search that has ended.
func (s *searcher) poll(ctx context.Context, isBusy bool, stalls []progress.UpstreamStall) (result searchResult, hasEnded bool) {
	s.wasBusy = s.wasBusy || isBusy
	if s.results == nil && s.isDue() {
		s.start(ctx, stalls)
		select {
		case result = <-s.results:
		case <-time.After(promptSearch):
			return result, false
		}
	} else {
		select {
		case result = <-s.results:
		default:
			return result, false
		}
	}
	s.end(result)
	return result, true
}

func (s *searcher) isDue() bool {
	if s.wasBusy {
		return time.Since(s.endedAt) >= s.pause
	}
	return time.Since(s.endedAt) >= restFactor*s.pause
}

func (s *searcher) start(ctx context.Context, stalls []progress.UpstreamStall) {
	for _, id := range s.denied {
		delete(s.directory.plans, id)
	}
	s.denied = nil
	s.wasBusy = false
	if !slices.ContainsFunc(stalls, s.isNew) {
		stalls = nil
	}
	ctx, cancel := context.WithTimeout(ctx, longestSearch)
	results := make(chan searchResult, 1)
	s.results = results
	s.cancel = cancel
	recalls := !s.hasRecalled
	go func() { results <- s.search(ctx, recalls, stalls) }()
}

func (s *searcher) isNew(stall progress.UpstreamStall) bool {
	return !slices.ContainsFunc(s.stored, func(old progress.UpstreamStall) bool {
		return old.App == stall.App && old.Topic == stall.Topic && old.Since == stall.Since && slices.Equal(old.Positions, stall.Positions)
	})
}

// search finds the apps. It then reads the stored stalls if recalls is set, and otherwise stores the given ones, if any.
func (s *searcher) search(ctx context.Context, recalls bool, stalls []progress.UpstreamStall) (r searchResult) {
	began := time.Now()
	r.Found, r.err = s.directory.Find(ctx)
	r.took = time.Since(began)
	if len(r.Apps) == 0 {
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, reader := s.directory.client, s.directory.reader.App
	if recalls {
		r.stalls, r.stallsErr = plantopic.ReadUpstreamStalls(ctx, c, reader)
		r.hasRecalled = true // after a failure, the waits begin again
	} else if stalls != nil {
		r.stallsErr = plantopic.WriteUpstreamStalls(ctx, c, reader, stalls, s.now())
		if r.stallsErr == nil {
			r.written = stalls
		}
	}
	return r
}

func (s *searcher) end(r searchResult) {
	s.cancel()
	s.results = nil
	s.cancel = nil
	s.endedAt = time.Now()
	s.pause = max(searchPause+time.Duration(r.visibleTopics)*searchPausePerTopic, pauseFactor*r.took)
	if r.err != nil || len(r.Unread) > 0 { // the reader may be waiting for the next attempt
		s.wasBusy = true
		s.retryPause = min(max(firstRetryPause, 2*s.retryPause), s.pause)
		s.pause = s.retryPause
	} else {
		s.retryPause = 0
	}
	if r.hasRecalled {
		s.hasRecalled = true
		s.stored = r.stalls
	} else if r.written != nil {
		s.stored = r.written
	}
}

// stop ends a running search. The next poll will start over.
func (s *searcher) stop() {
	if s.results != nil {
		s.cancel()
		<-s.results
	}
	*s = searcher{directory: s.directory, now: s.now, denied: s.denied}
}
