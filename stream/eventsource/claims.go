package eventsource

import "errors"

// NewClaims returns an entity that keeps values unique, such as user names. A decision concerns one key, so a user cannot look at the names of
// all others. Instead the value is a key of this entity, and whichever [Claim] arrives first gets it:
//
//	var names = eventsource.NewClaims("names")
//	var users = eventsource.New[User]("users").Outcome(names, User.Claimed).Sends[eventsource.Release](names) // and so on
//
//	d.Send(c.Name, eventsource.Claim{For: d.Key})
//
// Keys are never erased. For a personal value such as an email address, use the key from personal.Vault.SealUnique. To keep several kinds of
// values in one entity, give their keys a prefix.
func NewClaims(name string, options ...Option) *Entity[Holder] {
	return New[Holder](name, options...).Command(Holder.claim).Command(Holder.release).
		Event(func(_ Holder, e Claimed) Holder { return Holder{e.For} }).
		Event(func(Holder, Released) Holder { return Holder{} })
}

// Holder is the state of a value in an entity of [NewClaims].
type Holder struct {
	// Key is the one for which the value is claimed, or "" if it is free.
	Key string `json:"key"`
}

// Claim is the command that claims a value for a key. It is rejected with [ErrTaken] if another key has the value. If that key has it already,
// nothing happens.
type Claim struct {
	For string `json:"for"`
}

// Release is the command that frees a value. Nothing happens unless it is claimed for that key, so a late Release cannot take it from the next holder.
type Release Claim

// Claimed is the event of a [Claim].
type Claimed Claim

// Released is the event of a [Release].
type Released Claim

// ErrTaken is the rejection of a [Claim]. It does not name the holder.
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
