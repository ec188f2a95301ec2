package server

import (
	"fmt"
	"net/netip"
)

// Setting names that are passed to Limits.Reached and Limits.Waited.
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

// admit checks a new connection against the connection limits. If one is exceeded, it returns the connection to close
// and the setting's name. The caller holds mu.
//
// If the server is full, the address with the most connections loses its newest one. Otherwise a single machine could
// lock everyone else out.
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

// register adds a connection to the server's counts. The caller holds mu.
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
