package query

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/state"
)

// Changelog identifies a store's changelog topic.
type Changelog struct {
	Topic string      `json:"topic"`
	ID    state.LogID `json:"id"`
}

// Mark says where in its changelog partition a store was while a page was read. The page reflects every record before
// the offset AtLeast, and no record from AtMost on. The two differ if the task committed during the read.
type Mark struct {
	Changelog Changelog `json:"changelog"`
	AtLeast   int64     `json:"at_least"`
	AtMost    int64     `json:"at_most"`
}

var errReplaced = fmt.Errorf("%w: the store has been replaced", errStartOver)

// errStartOver is wrapped by the errors after which a watch resets.
var errStartOver = errors.New("the watch must start over")

// seam joins the pages of a query to the changelog records that follow them. It is not safe for concurrent use.
//
// A store applies a transaction a moment after the commit, so a feed can be ahead of the store or behind it. Suppose
// that a key changes at offsets 10, 20 and 30:
//
//   - A watcher joins when the feed has just passed 20. If its page came from a store that was still at 10, the watcher
//     would never see 20. So a page must reach since, or it is read again.
//   - The page may reflect 30 while the feed is still delivering 20, which would move the key backward. So the watcher
//     holds its changes back until the feed has reached until, and then takes only the last change of each key.
type seam struct {
	// changelog is zero until the first page has named it.
	changelog Changelog
	// since and until hold an offset for each partition.
	since, until []int64
	// slots is a semaphore for requests to other processes. Without it, a thousand watchers that reset together would open a thousand
	// connections to the store's owner.
	slots *semaphore.Weighted
}

// read makes one attempt to read a page that fits the seam.
func (s *seam) read(ctx context.Context, q *Service, req Request) (Page, error) {
	page, err := q.attempt(ctx, req)
	if err != nil {
		return Page{}, err
	}
	if s.changelog.Topic == "" {
		s.changelog = page.Mark.Changelog
	}
	partition := req.Task.Partition
	switch mark := page.Mark; {
	case mark.Changelog.Topic != s.changelog.Topic, !mark.Changelog.ID.Matches(s.changelog.ID):
		return Page{}, errReplaced
	case mark.AtLeast < s.since[partition]:
		return Page{}, fmt.Errorf("%w: store %q has applied its changelog up to offset %d, and not yet up to %d",
			errBehind, req.Store, mark.AtLeast, s.since[partition])
	}
	s.until[partition] = max(s.until[partition], page.Mark.AtMost)
	return page, nil
}
