package replica

// Bell wakes a goroutine.
type Bell interface {
	// Ring ends the current Wait or, without one, the next. It does not block.
	Ring()
	// Wait returns after a Ring since the last Wait returned.
	Wait()
}

// channelBell holds a token after a Ring.
type channelBell chan struct{}

func newChannelBell() Bell { return make(channelBell, 1) }

func (b channelBell) Ring() {
	select {
	case b <- struct{}{}:
	default:
	}
}

func (b channelBell) Wait() { <-b }
