package console

import (
	"errors"
	"fmt"
	"runtime/debug"
)

var errPanic = errors.New("the console has a bug: please report the panic in its log")

// contain calls load and converts a panic into an error. Every background goroutine must use it: they handle
// untrusted data, and a crash would also take down the broker or app that hosts the console.
func (c *Console) contain(load func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			c.cfg.Logger.Error().Str("panic", fmt.Sprint(v)).Bytes("stack", debug.Stack()).Msg("panic in the console: please report this")
			err = errPanic
		}
	}()
	return load()
}
