package vfs

// This deliberate type error makes the compiler explain why the broker doesn't build on Windows. The broker relies on
// directory syncs, and on file locks that are released when the process exits.
const unsupported int = "the broker does not run on Windows: use a container, WSL or another machine"
