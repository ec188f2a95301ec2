// Package pty gives tests a pseudo-terminal. It works only on Linux.
package pty
