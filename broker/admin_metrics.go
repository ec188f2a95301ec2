package broker

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	model "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/security/printable"
)

// resourceLabels maps the metric labels that name a resource to that resource's ACL type.
var resourceLabels = map[string]kmsg.ACLResourceType{"topic": kmsg.ACLResourceTypeTopic, "group": kmsg.ACLResourceTypeGroup}

// serveMetrics serves /metrics to callers that may describe the cluster. It omits the series of topics
// and groups that they may not describe.
func (b *Broker) serveMetrics(w http.ResponseWriter, r *http.Request) {
	caller := callerOf(r)
	settings := b.cfg.tuning.ACLs.authorization()
	acls := b.node.Log.Published().ACLs()
	host := (&wire.Conn{RemoteAddr: caller.address}).IP()
	unrestricted := !settings.Enable || slices.Contains(settings.SuperUsers, caller.principal)
	visible := func(resource kmsg.ACLResourceType, name string) bool {
		return unrestricted || acls.Allow(&metadata.Access{Principal: caller.principal, Host: host, Operation: kmsg.ACLOperationDescribe,
			Resource: resource, Default: settings.AllowEveryone}, name)
	}
	if !visible(kmsg.ACLResourceTypeCluster, metadata.ClusterResource) {
		b.audit.Denied(audit.Client{Principal: caller.principal, Host: host.String()}, "/metrics",
			kmsg.ACLOperationDescribe.String(), kmsg.ACLResourceTypeCluster.String(), metadata.ClusterResource)
		http.Error(w, caller.principal+" may not describe the cluster: allow it with `leat acl add`", http.StatusForbidden)
		return
	}
	hidden := func(m *model.Metric) bool {
		return slices.ContainsFunc(m.Label, func(l *model.LabelPair) bool {
			resource, ok := resourceLabels[l.GetName()]
			return ok && !visible(resource, printable.FromLabel(l.GetValue()))
		})
	}
	promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*model.MetricFamily, error) {
		families, err := b.metrics.registry.Gather()
		for _, f := range families {
			f.Metric = slices.DeleteFunc(f.Metric, hidden)
		}
		return slices.DeleteFunc(families, func(f *model.MetricFamily) bool { return len(f.Metric) == 0 }), err
	}), promhttp.HandlerOpts{Registry: b.metrics.registry}).ServeHTTP(w, r)
}
