package eventsource

import "errors"

// NewClaims returns an entity that enforces the uniqueness of values such as user names. A decision sees only one
// key's state, so it can't check whether another user already has a name. Instead, each name becomes a key of the
// claims entity, and the first [Claim] to arrive wins:
//
//	var names = eventsource.NewClaims("names")
//	var users = eventsource.New[User]("users").Outcome(names, User.Claimed).Sends[eventsource.Release](names) // and so on
//
//	d.Send(c.Name, eventsource.Claim{For: d.Key})
//
// Keys can't be erased, so for personal data such as an email address, claim the key returned by
// personal.Vault.SealUnique. To keep several kinds of values in one entity, prefix their keys.
func NewClaims(name string, options ...Option) *Entity[Holder] {
	return New[Holder](name, options...).Command(Holder.claim).Command(Holder.release).
		Event(func(_ Holder, e Claimed) Holder { return Holder{e.For} }).
		Event(func(Holder, Released) Holder { return Holder{} })
}

// Holder records who has claimed a value. It is the state type of the entity that [NewClaims] returns.
type Holder struct {
	// Key identifies the value's owner. It is empty if the value is unclaimed.
	Key string `json:"key"`
}

// Claim is a command that reserves a value for the key in For. It is rejected with [ErrTaken] if a different key
// holds the value. Claiming a value again for its current holder does nothing.
type Claim struct {
	For string `json:"for"`
}

// Release is a command that frees a value. It does nothing unless For is the current holder, so a delayed Release
// can't take the value away from its next holder.
type Release Claim

// Claimed is the event recorded when a value is claimed.
type Claimed Claim

// Released is the event recorded when a value is released.
type Released Claim

// ErrTaken means that a [Claim] was rejected because another key holds the value. It does not reveal the holder.
var ErrTaken = errors.New("the value is taken")

func (h Holder) claim(d *Decision, c Claim) error {
	switch err := checkName("key in For", c.For); {
	case err != nil || h.Key == c.For:
		return err
	case h.Key != "":
		return ErrTaken
	}
	return d.Record(Claimed(c))
}

func (h Holder) release(d *Decision, c Release) error {
	if err := checkName("key in For", c.For); err != nil || h.Key != c.For {
		return err
	}
	return d.Record(Released(c))
}
