package certs

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// GossipKeys are the keys that the nodes of a cluster share. A node sends with the first one, and
// accepts all of them.
type GossipKeys [][]byte

// NewGossipKey returns a random key.
func NewGossipKey() []byte {
	key := make([]byte, 32)
	rand.Read(key)
	return key
}

// ParseGossipKeys parses one or more base64 keys, one per line. Its errors never contain key material.
func ParseGossipKeys(text string) (GossipKeys, error) {
	var keys GossipKeys
	for i, line := range strings.Fields(text) {
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || !slices.Contains([]int{16, 24, 32}, len(key)) {
			return nil, fmt.Errorf("key %d is invalid: use 16, 24 or 32 bytes in base64", i+1)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, errors.New("no key found: create the file with `leat cert gossip-key create`")
	}
	return keys, nil
}

// Write saves the keys to a file, in the format that [ParseGossipKeys] reads.
func (k GossipKeys) Write(name string) error {
	var text []byte
	for _, key := range k {
		text = append(base64.StdEncoding.AppendEncode(text, key), '\n')
	}
	return WriteFile(name, text)
}
