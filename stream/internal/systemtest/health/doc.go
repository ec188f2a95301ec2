// Package health tests what whole apps report about their health. A broken app must report the right problem, an unusual
// but healthy app must report none, and the tools and alerts must agree with the app.
//
// The apps and their broker run in virtual time, so a scenario can last minutes and still use the default settings.
// Virtual time stands still while a goroutine waits for a [sync.Mutex]. So if a test hangs here, look for a mutex that is
// held during a request. Replace it with a semaphore, whose waiters can also give up when their context ends.
package health
