package replica

import "github.com/leatlog/leat/internal/wake"

// Bell wakes a goroutine.
type Bell interface {
	// Ring wakes the current call to Wait, or the next one if nobody is waiting. It doesn't block.
	Ring()
	// Wait blocks until Ring has been called since the previous Wait returned.
	Wait()
}

// channelBell holds a token after a Ring.
type channelBell chan struct{}

func newChannelBell() Bell { return make(channelBell, 1) }

func (b channelBell) Ring() {
	wake.Up(b)
}

func (b channelBell) Wait() { <-b }
