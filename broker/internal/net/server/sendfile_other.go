//go:build !linux

package server

import "github.com/leatlog/leat/internal/kafka/wire"

// sendFile reports false, because this system has no sendfile with an explicit offset.
func (o *output) sendFile(*wire.Chunk) (bool, error) { return false, nil }
