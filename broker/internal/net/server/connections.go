package server

import (
	"fmt"
	"net/netip"
)

// The settings that Limits.Reached and Limits.Waited name.
const (
	connectionsSetting = "max.connections"
	perIPSetting       = "max.connections.per.ip"
	memorySetting      = "queued.max.request.bytes"
	timeSetting        = "socket.request.read.timeout.ms"
)

// exceeds reports that the connection has reached a limit, and returns the reason to close it.
func (c *conn) exceeds(setting string) error {
	c.limits().Reached(setting, c.client())
	return fmt.Errorf("the client exceeds %s", setting)
}

// admit decides about a new connection. It returns the connection that has to be closed and the setting that demands it,
// or nil. The caller holds mu.
//
// If the server is full, the newest connection of the address with the most gives way. Otherwise one machine could keep
// all others out.
func (s *Server) admit(c *conn) (excess *conn, setting string) {
	limits := s.limits.Load()
	ip := c.info.IP()
	own := len(s.conns[ip])
	if limits.ConnectionsOfIP != nil && ip.IsValid() && own >= limits.ConnectionsOfIP(ip) {
		return c, perIPSetting
	}
	if s.count < *limits.Connections {
		return nil, ""
	}
	var most map[*conn]bool
	for _, conns := range s.conns {
		if len(conns) > len(most) {
			most = conns
		}
	}
	if len(most) <= own+1 {
		return c, connectionsSetting
	}
	for other := range most {
		if excess == nil || other.info.ID > excess.info.ID {
			excess = other
		}
	}
	return excess, connectionsSetting
}

// register counts a connection, and unregister reverses that if it is still counted. The caller holds mu.
func (s *Server) register(ip netip.Addr, c *conn) {
	if s.conns[ip] == nil {
		s.conns[ip] = map[*conn]bool{}
	}
	s.conns[ip][c] = true
	s.count++
}

func (s *Server) unregister(ip netip.Addr, c *conn) {
	if !s.conns[ip][c] {
		return
	}
	s.count--
	delete(s.conns[ip], c)
	if len(s.conns[ip]) == 0 {
		delete(s.conns, ip)
	}
}
