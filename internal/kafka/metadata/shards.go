package metadata

import (
	"hash/maphash"
	"maps"
)

// shards is a copy-on-write hash map. Setting a key copies one of 256 small maps and shares the rest, so changing one
// of 10,000 topics copies only about 40 entries.
type shards[K comparable, V any] struct {
	part  [256]map[K]V
	count int
}

var shardSeed = maphash.MakeSeed()

// shardOf returns the index of the part that holds a key. It differs between processes, and is never stored.
func shardOf[K comparable](key K) uint8 { return uint8(maphash.Comparable(shardSeed, key)) }

func (s *shards[K, V]) get(key K) (V, bool) {
	v, ok := s.part[shardOf(key)][key]
	return v, ok
}

// all yields the entries in no particular order.
func (s *shards[K, V]) all(yield func(K, V) bool) {
	for _, part := range s.part {
		for key, value := range part {
			if !yield(key, value) {
				return
			}
		}
	}
}

// keys yields the keys in no particular order.
func (s *shards[K, V]) keys(yield func(K) bool) {
	s.all(func(key K, _ V) bool { return yield(key) })
}

// edit changes one of the maps in an image that is being built. Earlier images share the map, so the edit copies the
// map on its first change, and each part when it first changes that.
type edit[K comparable, V any] struct {
	of     **shards[K, V] // the image's field
	copied bool
	owned  [256]bool
}

// own returns the map and its part for a key, both safe to modify.
func (e *edit[K, V]) own(key K) (*shards[K, V], map[K]V) {
	if !e.copied {
		e.copied = true
		*e.of = new(**e.of)
	}
	s, n := *e.of, shardOf(key)
	if !e.owned[n] {
		e.owned[n] = true
		s.part[n] = maps.Clone(s.part[n])
	}
	if s.part[n] == nil {
		s.part[n] = map[K]V{}
	}
	return s, s.part[n]
}

func (e *edit[K, V]) set(key K, value V) {
	s, part := e.own(key)
	if _, ok := part[key]; !ok {
		s.count++
	}
	part[key] = value
}

func (e *edit[K, V]) remove(key K) {
	s, part := e.own(key)
	if _, ok := part[key]; ok {
		delete(part, key)
		s.count--
	}
}
