package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/pause"
)

// Store is a bucket, together with what is needed to send it requests.
type Store struct {
	Bucket  bucket.Bucket
	Context context.Context
	scheduling.Runtime
	// windowBytes is 0 for the default.
	windowBytes int64
}

// NewStore returns a store that runs in real time, and whose requests end with ctx.
func NewStore(ctx context.Context, b bucket.Bucket) Store {
	return Store{Bucket: b, Context: ctx, Runtime: scheduling.Real(ctx, func(f func()) { go f() })}
}

// errStopped means that the node stopped while it was waiting.
var errStopped = errors.New("the node is stopping")

// errDamaged means that an object doesn't have the content that was written.
var errDamaged = errors.New("it is damaged")

// ObjectError reports an object that is missing, damaged or unreadable.
type ObjectError struct {
	Name string
	Err  error
}

// Error implements error.
func (e *ObjectError) Error() string {
	switch {
	case errors.Is(e.Err, fs.ErrNotExist):
		return fmt.Sprintf("object %s is missing", e.Name)
	case errors.Is(e.Err, io.ErrUnexpectedEOF):
		return fmt.Sprintf("object %s is damaged: it is too short", e.Name)
	}
	return fmt.Sprintf("object %s: %v", e.Name, e.Err)
}

// isPermanent reports whether the object is missing or damaged, rather than unreachable.
func (e *ObjectError) isPermanent() bool {
	return errors.Is(e.Err, fs.ErrNotExist) || errors.Is(e.Err, io.ErrUnexpectedEOF) || errors.Is(e.Err, errDamaged)
}

// asDamage returns the error about a missing or damaged object that err wraps, if there is one.
func asDamage(err error) (damage *ObjectError, ok bool) {
	damage, ok = errors.AsType[*ObjectError](err)
	return damage, ok && damage.isPermanent()
}

// Unwrap returns the cause.
func (e *ObjectError) Unwrap() error { return e.Err }

// attempts is how often a request is tried.
const attempts = 4

var requestBackoff = pause.Backoff{First: 100 * time.Millisecond, Longest: time.Second}

// retry sends a request about one object until it gets a definite answer, or has failed too often.
func (s Store) retry(name string, request func() error) error {
	for attempt := 1; ; attempt++ {
		err := request()
		if err == nil {
			return nil
		}
		definite := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) || errors.Is(err, io.ErrUnexpectedEOF) || s.Context.Err() != nil
		if definite || attempt == attempts || !s.Sleep(requestBackoff.After(attempt)) {
			return &ObjectError{Name: name, Err: err}
		}
	}
}

// upload stores an object. Its name is random, so if the name is taken, an earlier attempt has succeeded.
func (s Store) upload(o object, content io.ReaderAt) error {
	err := s.retry(o.name(), func() error { return s.Bucket.Create(s.Context, o.name(), io.NewSectionReader(content, 0, o.Size)) })
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

func (s Store) readAll(name string) (data []byte, err error) {
	err = s.retry(name, func() (err error) {
		data, err = s.Bucket.ReadAll(s.Context, name)
		return err
	})
	return data, err
}

// each calls f for each number below count, on at most limit goroutines, and returns the first error in that order.
func (s Store) each(count, limit int, f func(i int) error) error {
	errs := make([]error, count)
	ctx, giveUp := context.WithCancel(context.Background())
	defer giveUp()
	if !s.Parallel(count, limit, func(i int) {
		if ctx.Err() != nil {
			return
		}
		errs[i] = f(i)
		if errs[i] != nil {
			giveUp()
		}
	}) {
		return errStopped
	}
	return cmp.Or(errs...)
}
