package entityinfo

import (
	"errors"
	"strings"
)

// HeaderSecret marks a record whose value is a key for encryption. The console does not show such a value.
const HeaderSecret = "leat.secret"

// VaultHeartbeat is the key prefix of heartbeats in a vault's topic. The rest of the key is the ID of the app that
// opened the vault, which lets a savepoint find an app's vaults.
const VaultHeartbeat = "heartbeat/"

// VaultErased is the key prefix of the record that marks a person as erased. The rest of the key is the person's ID.
const VaultErased = "erased/"

// VaultKey is the key prefix of the record that holds a person's secret. See [KeyOfSecret].
const VaultKey = "key/"

// VaultUnique is the key prefix of the record that holds a person's use of a unique value. See [KeyOfSecret].
const VaultUnique = "unique/"

// SealedPrefix begins the text of a value that a vault has encrypted.
const SealedPrefix = "sealed1."

// KeyOfSecret returns the key for a vault record with [HeaderSecret]. id is random, and contains no slash.
func KeyOfSecret(prefix, id, person string) string { return prefix + id + "/" + person }

// OwnerOfSecret returns the person in a result of [KeyOfSecret].
func OwnerOfSecret(recordKey string) (person string) {
	_, rest, _ := strings.Cut(recordKey, "/")
	_, person, _ = strings.Cut(rest, "/")
	return person
}

// VaultOwner returns the name under which a vault has a [Catalog]. It differs from the vault's topic, because an entity
// may have the same name as that topic.
func VaultOwner(topic string) string { return topic + "-vault" }

// ErrErased means that a person's data has been erased. Package personal exports it. It is defined here so that
// entities' HTTP handlers can recognize it without importing that package.
var ErrErased = errors.New("personal: the person has been erased")
