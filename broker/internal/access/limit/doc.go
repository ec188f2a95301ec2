// Package limit keeps one client from using up what all of them share. A [Meter] applies quotas to clients, and a
// [Lobby] limits connections at the ports for nodes until they are authenticated.
package limit
