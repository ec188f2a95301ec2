package entityinfo

import "errors"

// HeaderSecret marks a record whose value is a key for encryption. The console does not show such a value.
const HeaderSecret = "leat.secret"

// VaultHeartbeat is the key prefix of heartbeats in a vault's topic. The rest of the key is the ID of the app that
// opened the vault, which lets a savepoint find an app's vaults.
const VaultHeartbeat = "heartbeat/"

// ErrErased means that a person's data has been erased. Package personal exports it. It is defined here so that
// entities' HTTP handlers can recognize it without importing that package.
var ErrErased = errors.New("personal: the person has been erased")
