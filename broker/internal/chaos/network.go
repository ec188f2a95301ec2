//go:build linux

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
)

// network is a bridge that connects the network namespaces of all nodes and of the clients. To cut a connection,
// the sender maps the address of the receiver to a hardware address that does not exist, so that packets are lost
// silently.
type network struct {
	name    string   // name of the bridge, and prefix of the namespaces
	subnet  string   // first three octets of every address
	members []string // namespaces
	cables  []string // the bridge's end of each member's virtual link
}

// networks counts the networks that this process has created. Each uses a different subnet, because the kernel takes
// a while to remove an old network.
var networks int

// subnets is the number of available subnets, 10.64.0 to 10.127.255.
const subnets = 64 * 256

// clients is the number of the clients' network namespace. Nodes are numbered from 1, and processors from clients+1.
const clients = 100

func ip(args ...string) error {
	out, err := exec.Command("ip", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// newNetwork creates a bridge, and a namespace for each member. Other harnesses may be running on the same machine,
// so the bridge doubles as a lock: whoever creates it owns the subnet.
func newNetwork(members []int) (*network, error) {
	networks++
	for i := range subnets {
		number := (os.Getpid() + networks + i) % subnets
		high, low := 64+number/256, number%256
		n := &network{name: fmt.Sprintf("f%d-%d", high, low), subnet: fmt.Sprintf("10.%d.%d", high, low)}
		err := ip("link", "add", n.name, "type", "bridge")
		if err != nil && strings.Contains(err.Error(), "File exists") {
			continue
		}
		if err == nil {
			err = n.build(members)
		}
		if err != nil {
			n.remove()
			return nil, err
		}
		return n, nil
	}
	return nil, errors.New("all subnets are in use: list leftover bridges with `ip link show type bridge` and delete them")
}

func (n *network) build(members []int) error {
	steps := [][]string{
		{"addr", "add", n.subnet + ".254/24", "dev", n.name},
		{"link", "set", n.name, "up"},
	}
	for _, m := range members {
		space, cable := n.namespace(m), fmt.Sprintf("%sv%d", n.name, m)
		n.cables = append(n.cables, cable)
		n.members = append(n.members, space)
		steps = append(steps, []string{"netns", "add", space},
			[]string{"link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", space},
			[]string{"link", "set", cable, "master", n.name, "up"},
			[]string{"-n", space, "addr", "add", n.address(m) + "/24", "dev", "eth0"},
			[]string{"-n", space, "link", "set", "lo", "up"},
			[]string{"-n", space, "link", "set", "eth0", "up"})
	}
	for _, step := range steps {
		if err := ip(step...); err != nil {
			return err
		}
	}
	return nil
}

func (n *network) namespace(member int) string { return fmt.Sprintf("%s-%d", n.name, member) }

func (n *network) address(member int) string { return fmt.Sprintf("%s.%d", n.subnet, member) }

// link is a one-way connection between two network members, identified by number.
type link struct{ from, to int }

// cutFor drops all packets on some links for a few seconds.
func (n *network) cutFor(random *rand.Rand, links ...link) error {
	for _, l := range links {
		if err := ip("-n", n.namespace(l.from), "neigh", "replace", n.address(l.to), "lladdr", "02:00:00:00:de:ad", "dev", "eth0", "nud", "permanent"); err != nil {
			return err
		}
	}
	rest(random, 1000, 7000)
	for _, l := range links {
		if err := ip("-n", n.namespace(l.from), "neigh", "del", n.address(l.to), "dev", "eth0"); err != nil {
			return err
		}
	}
	return nil
}

// unplug permanently disconnects a member. Otherwise the kernel would keep sending data buffered by processes that
// have exited.
func (n *network) unplug(member int) error {
	return ip("-n", n.namespace(member), "link", "set", "eth0", "down")
}

// remove deletes everything that newNetwork created.
func (n *network) remove() {
	for _, cable := range n.cables {
		_ = ip("link", "del", cable) // this also deletes the other end
	}
	for _, space := range n.members {
		_ = ip("netns", "del", space)
	}
	_ = ip("link", "del", n.name)
}

// command returns a command that runs in the namespace of a member.
func (n *network) command(member int, name string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", n.namespace(member), name}, args...)...)
}
