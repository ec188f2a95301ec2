package cli

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/security/certs"
)

// superUser is the user that `leat cert init` creates.
const superUser = "admin"

// The ports of the first node on a host. Each additional node on the same host uses ports that are 100 higher.
const (
	clientPort    = 9092
	interNodePort = 9093
	gossipPort    = 7946
	adminPort     = 9644
)

// plannedNode is a node for which `leat cert` writes settings.
type plannedNode struct {
	host   string
	before int // number of earlier nodes on the host
}

func (n plannedNode) address(port int) string {
	return net.JoinHostPort(n.host, strconv.Itoa(port+100*n.before))
}

func (n plannedNode) listeners() string {
	return fmt.Sprintf(`listeners=SASL_SSL://%s
advertised.listeners=SASL_SSL://%[1]s
inter.node.listener=%s
gossip.listener=%s
admin.listener=%s
`, n.address(clientPort), n.address(interNodePort), n.address(gossipPort), plannedNode{"127.0.0.1", n.before}.address(adminPort))
}

// plannedNodes are the nodes of a new cluster.
type plannedNodes []plannedNode

func planNodes(hosts []string) (nodes plannedNodes) {
	count := map[string]int{}
	for _, host := range hosts {
		nodes = append(nodes, plannedNode{host, count[host]})
		count[host]++
	}
	return nodes
}

func (nodes plannedNodes) addresses(port int) string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.address(port))
	}
	return strings.Join(list, ",")
}

// properties returns the settings that node i needs to form the cluster.
func (nodes plannedNodes) properties(i int) string {
	text := fmt.Sprintf("node.id=%d\nlog.dirs=leat-data-%[1]d\n", i+1) + nodes[i].listeners()
	if len(nodes) > 1 {
		text += fmt.Sprintf("gossip.join=%s\nbootstrap.expect=%d\n", nodes.addresses(gossipPort), len(nodes))
	}
	return text
}

func nodeSecurity(f certs.Files) string {
	return fmt.Sprintf(`
# Nodes identify each other by their certificates.
inter.node.ssl.keystore.location=%[1]s
inter.node.ssl.truststore.location=%[2]s

# Clients need a password or a certificate. The subject CN=NAME is the principal User:NAME.
ssl.keystore.location=%[1]s
ssl.truststore.location=%[2]s
ssl.client.auth=sufficient
ssl.principal.mapping.rules=RULE:^CN=([^,]+)$/$1/,DEFAULT

# Other users can only do what ACLs allow.
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:%[3]s
`, f.KeyStore, f.TrustStore, superUser)
}

func clientProperties(servers string, f certs.Files) string {
	return fmt.Sprintf(`bootstrap.servers=%s
security.protocol=SSL
ssl.keystore.type=PEM
ssl.keystore.location=%s
ssl.truststore.type=PEM
ssl.truststore.location=%s
`, strings.TrimSpace(servers), f.KeyStore, f.TrustStore)
}
