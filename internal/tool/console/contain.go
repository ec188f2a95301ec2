package console

import (
	"errors"
	"runtime/debug"
)

var errPanic = errors.New("the console has a bug: please report the panic in its log")

// contain calls load, and turns a panic into an error. Goroutines that do not belong to a request must use it. They
// handle data that any client can influence, and the console usually shares its process with a broker or an app.
func (c *Console) contain(load func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			c.cfg.Logger.Error().Interface("panic", v).Bytes("stack", debug.Stack()).Msg("panic in the console: please report this")
			err = errPanic
		}
	}()
	return load()
}
