package sizeclass

import "testing"

func TestCapacity(t *testing.T) {
	for size, want := range map[int]int{1: 1, 2: 2, 3: 4, 1024: 1024, 1025: 2048} {
		if got := Capacity(size); got != want {
			t.Errorf("the capacity for %d bytes is %d, want %d", size, got, want)
		}
	}
}

func TestPoolReturnsOnlyBuffersThatFit(t *testing.T) {
	var pool Pool[[]byte]
	reused := 0
	for range 100 { // a sync.Pool may drop any single value
		for _, capacity := range []int{0, 512, 600, 1024, 2048} {
			pool.Put(new(make([]byte, 0, capacity)), capacity)
		}
		for b, found := pool.Get(700); found; b, found = pool.Get(700) {
			reused++
			if cap(*b) != 1024 {
				t.Fatalf("the buffer for 700 bytes has a capacity of %d", cap(*b))
			}
		}
	}
	if reused == 0 {
		t.Error("no buffer was reused")
	}
}
