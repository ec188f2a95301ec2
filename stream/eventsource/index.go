package eventsource

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// never is the due time reported for an empty index.
const never = math.MaxInt64

// index orders timeouts or calls by due time. There may be too many to fit in memory, so the entries are rows in the
// agent's store, and only the earliest are cached.
type index struct {
	prefix string
	// head caches, in order, the row keys that are less than bound and not hidden.
	head   []string
	bound  string
	hidden map[string]bool
}

// entry is an item in an index. due is in Unix milliseconds, key is the entity key, and name is a timeout's name or a
// call's ID.
type entry struct {
	due       int64
	key, name string
}

const headEntries = 256

func newIndex(prefix string) index {
	return index{prefix: prefix, bound: prefix + entityinfo.KeySeparator, hidden: map[string]bool{}}
}

func (x *index) keyOf(e entry) string {
	return entityinfo.RowKey(x.prefix, sortable(e.due), e.key, e.name)
}

// first returns the earliest entry that is not hidden. Its time is [never] if there is none.
func (x *index) first(a *agent) (entry, error) {
	if len(x.head) == 0 && x.bound != "" {
		from := x.bound
		_, to := entityinfo.RowsUnder(x.prefix)
		x.bound = "" // an empty bound means that head covers all rows
		err := a.store.Scan([]byte(from), to, false, func(key, _ []byte) bool {
			if len(x.head) == headEntries {
				x.bound = string(key)
			} else if !x.hidden[string(key)] {
				x.head = append(x.head, string(key))
			}
			return x.bound == ""
		})
		if err != nil {
			return entry{due: never}, err
		}
	}
	if len(x.head) == 0 {
		return entry{due: never}, nil
	}
	due, rest, _ := strings.Cut(x.head[0][len(x.prefix)+1:], entityinfo.KeySeparator)
	key, name, _ := strings.Cut(rest, entityinfo.KeySeparator)
	ms, err := strconv.ParseInt(due, 10, 64)
	return entry{ms, key, name}, err
}

func (x *index) add(a *agent, e entry) error {
	x.show(e)
	return a.store.Put([]byte(x.keyOf(e)), []byte("{}"), a.ctx.WallTime())
}

func (x *index) remove(a *agent, e entry) error {
	x.hide(e)
	delete(x.hidden, x.keyOf(e))
	return a.delete(x.keyOf(e))
}

// hide makes [index.first] skip an entry until show is called or the task restarts.
func (x *index) hide(e entry) {
	key := x.keyOf(e)
	if at, found := slices.BinarySearch(x.head, key); found {
		x.head = slices.Delete(x.head, at, at+1)
	}
	x.hidden[key] = true
}

func (x *index) show(e entry) {
	key := x.keyOf(e)
	delete(x.hidden, key)
	if at, found := slices.BinarySearch(x.head, key); !found && (x.bound == "" || key < x.bound) {
		x.head = slices.Insert(x.head, at, key)
	}
	if len(x.head) > 2*headEntries {
		x.bound = x.head[headEntries]
		x.head = x.head[:headEntries]
	}
}
