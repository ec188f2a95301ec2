package vfs

// This constant makes the compiler say why the broker does not build. It needs what os_unix.go has: locks that end with
// the process, and directories that can be synced.
const unsupported int = "the broker does not run on Windows: use a container, WSL or another machine"
