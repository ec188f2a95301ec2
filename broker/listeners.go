package broker

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// plaintext is a security protocol, and the default name of a listener.
const plaintext = "PLAINTEXT"

var protocols = []string{plaintext, "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// endpoint is an item of listeners or advertised.listeners.
type endpoint struct{ name, address string }

// endpoints splits a list of NAME://HOST:PORT. It returns at least one item.
func endpoints(list string) []endpoint {
	var all []endpoint
	for item := range strings.SplitSeq(list, ",") {
		name, address, named := strings.Cut(strings.TrimSpace(item), "://")
		if !named {
			name, address = plaintext, name
		}
		all = append(all, endpoint{strings.ToUpper(name), address})
	}
	return all
}

// listenerName matches valid listener names. It excludes dots, so that no client listener can be named node.InterNode.
var listenerName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,100}$`)

func isListenerList(list string) bool {
	seen := map[string]bool{}
	for _, e := range endpoints(list) {
		if seen[e.name] || !listenerName.MatchString(e.name) || !isAddress(e.address) {
			return false
		}
		seen[e.name] = true
	}
	return true
}

func isProtocolMapping(item string) bool {
	name, protocol, _ := strings.Cut(strings.ToUpper(item), ":")
	return listenerName.MatchString(name) && slices.Contains(protocols, protocol)
}

// clientListener is a listener for clients.
type clientListener struct {
	endpoint
	protocol  string
	advertise string // HOST:PORT; if not configured, it is set once the listener is bound

	socket net.Listener
	policy *login.Policy // nil for PLAINTEXT
}

// protocolOf returns a listener's configured security protocol, without validating it.
func (c *Config) protocolOf(listener string) string {
	protocol := listener
	for _, item := range c.tuning.ListenerProtocols {
		if mapped, ok := strings.CutPrefix(strings.ToUpper(item), listener+":"); ok {
			protocol = mapped
		}
	}
	return protocol
}

// forControllers reports whether Kafka would use a listener only for its controllers. Such a listener often has no login, because
// a firewall protects it, and must not become another way in for clients.
func (c *Config) forControllers(listener string) bool {
	return slices.ContainsFunc(c.controllerListeners, func(name string) bool { return strings.EqualFold(name, listener) })
}

// listeners returns the configured listeners, which are not bound yet.
func (c *Config) listeners() ([]*clientListener, error) {
	var all []*clientListener
	for _, e := range endpoints(c.Listen) {
		l := &clientListener{endpoint: e, protocol: c.protocolOf(e.name)}
		switch {
		case c.forControllers(e.name):
			continue
		case e.name == adminName:
			return nil, invalid("listeners", c.Listen, "the name "+e.name+" is reserved: choose another one, and see admin.listener")
		case !slices.Contains(protocols, l.protocol):
			return nil, invalid("listeners", c.Listen, "listener "+e.name+" has no protocol: add it to listener.security.protocol.map")
		}
		all = append(all, l)
	}
	if all == nil {
		return nil, invalid("listeners", c.Listen, "every node needs a listener that is not in controller.listener.names: add one, such as PLAINTEXT://127.0.0.1:9092")
	}
	index := func(name string) int {
		return slices.IndexFunc(all, func(l *clientListener) bool { return l.name == name })
	}
	for _, e := range endpoints(c.Advertise) {
		if c.forControllers(e.name) {
			continue
		}
		n := index(e.name)
		if n < 0 && e.address != c.Advertise { // a single address without a name is for the first listener
			return nil, invalid("advertised.listeners", c.Advertise, "there is no listener "+e.name+": add it to listeners")
		}
		all[max(n, 0)].advertise = e.address
	}
	for n, l := range all {
		host, _, _ := splitAddress(l.address)
		opensOwnSocket := n > 0 || c.Listener == nil
		if isAnyHost(host) && l.advertise == "" && opensOwnSocket {
			return nil, invalid("listeners", c.Listen, "listens on all interfaces: set advertised.listeners to the address that clients connect to")
		}
	}
	for _, o := range c.overrides {
		forAdmin := o.listener == adminName && c.tuning.AdminProtocol != ""
		if index(o.listener) < 0 && !c.forControllers(o.listener) && !forAdmin {
			return nil, invalid(o.fullName(), o.value, "there is no such listener: add it to listeners or, for admin, set admin.security.protocol")
		}
	}
	return all, nil
}

// openListeners binds the clients' ports first, so that the start fails before anything is written if
// a port is in use. Connections wait in the backlog until the broker is ready.
func (b *Broker) openListeners(context.Context) (err error) {
	b.listeners, err = b.cfg.listeners()
	if err != nil {
		return err
	}
	b.listeners[0].socket = b.cfg.Listener
	for _, l := range b.listeners {
		l.policy, err = b.newPolicy(l.name, l.protocol)
		if err != nil {
			return err
		}
		if l.socket == nil {
			l.socket, err = net.Listen("tcp", l.address)
			if err != nil {
				return fmt.Errorf("listen on %s: %w", l.address, err)
			}
		}
		// Ignore the error: the server has usually closed the socket already.
		b.started("listener", neverFails(func() { _ = l.socket.Close() }))
		l.advertise = cmp.Or(l.advertise, l.socket.Addr().String())
		if l.registered().Host == "" {
			return invalid("advertised.listeners", b.cfg.Advertise, fmt.Sprintf("clients cannot connect to the listener's address %s: set it to HOST:PORT", l.advertise))
		}
	}
	b.warnIfOpen()
	return nil
}

// registered returns the listener as it appears in the cluster metadata. Host is empty if the advertised address is
// invalid.
func (l *clientListener) registered() metadata.Listener {
	host, port, _ := splitAddress(l.advertise)
	return metadata.Listener{Name: l.name, Host: host, Port: port}
}

// warnIfOpen logs one line about all listeners that other machines can use without protection.
func (b *Broker) warnIfOpen() {
	var open []string
	for _, l := range b.listeners {
		var lacks []string
		if l.policy == nil || l.policy.TLS == nil {
			lacks = append(lacks, "no encryption")
		}
		if !l.policy.Required() {
			lacks = append(lacks, "no login")
		}
		if address, ok := l.socket.Addr().(*net.TCPAddr); ok && !address.IP.IsLoopback() && lacks != nil {
			open = append(open, fmt.Sprintf("%s://%s has %s", l.name, address, strings.Join(lacks, " and ")))
		}
	}
	if open != nil {
		b.logger.Warn().Str("listeners", strings.Join(open, "; ")).
			Msg("a listener is not secured, so others on the network may read or change records: see `leat cert init` and docs/operations/security.md")
	}
}

// ListenerAddr returns the advertised HOST:PORT of the named listener, or "" if there is no such listener.
func (b *Broker) ListenerAddr(name string) string {
	for _, l := range b.listeners {
		if strings.EqualFold(l.name, name) {
			return l.advertise
		}
	}
	return ""
}
