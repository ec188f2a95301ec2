package entityinfo

import "errors"

// HeaderSecret marks a record whose value is a key for encryption. The console does not show such a value.
const HeaderSecret = "leat.secret"

// VaultHeartbeat begins the keys of the heartbeats in the topic of a vault. The id of the app that has opened the vault follows, so that
// a savepoint finds the vaults of an app.
const VaultHeartbeat = "heartbeat/"

// ErrErased is personal.ErrErased. It is here so that the HTTP handlers of entities recognize it.
var ErrErased = errors.New("personal: the person has been erased")
