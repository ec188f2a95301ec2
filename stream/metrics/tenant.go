package metrics

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan/metric"
)

// tenantHeader identifies a request's tenant, following the Mimir and Cortex convention.
const tenantHeader = "X-Scope-OrgID"

// validTenant matches the tenant names that Mimir accepts, plus "." and "..", which are checked separately. Mimir
// responds to invalid names with 401, which the sink would retry forever, blocking all tenants.
var validTenant = regexp.MustCompile(`^[\w!.*'()-]{1,150}$`)

var validLabel = regexp.MustCompile(`^[a-zA-Z]\w*$`)

// tenantOf returns the tenant of a request, or "" if it has none.
func tenantOf(request *http.Request) (string, error) {
	tenant := strings.Join(request.Header.Values(tenantHeader), ",")
	isDirectoryName := tenant == "." || tenant == ".."
	if tenant != "" && (!validTenant.MatchString(tenant) || isDirectoryName) {
		return "", fmt.Errorf("the header %s is %.200q: name one tenant, with up to 150 letters, digits and characters of !-_.*'()", tenantHeader, tenant)
	}
	return tenant, nil
}

// TenantLabel sends each sample's tenant as a label with the given name. Use it for servers that ignore the
// X-Scope-OrgID header, such as Prometheus. An existing label with that name is renamed to exported_<name>.
func TenantLabel(name string) RemoteWriteOption {
	return func(t *remoteTarget) { t.tenants.label = name }
}

// MultiTenant declares that the server separates tenants by the X-Scope-OrgID header, as Mimir does. The sink can't
// detect this, so without MultiTenant or [TenantLabel], it logs a warning when it sees a second tenant.
func MultiTenant() RemoteWriteOption {
	return func(t *remoteTarget) { t.tenants.settled.Store(true) }
}

// tenants determines whether a sample's tenant is sent as a header or as a label.
type tenants struct {
	// label is the name passed to TenantLabel. fixed is the tenant that the user set for all requests, if any.
	label, fixed string
	// first is the first tenant seen. settled suppresses the warning about multiple tenants.
	first   atomic.Pointer[string]
	settled atomic.Bool
}

// split groups samples by X-Scope-OrgID value, preserving their order, and rewrites their tenant labels for the
// server.
func (t *tenants) split(ctx context.Context, samples []outgoing) map[string][]outgoing {
	byTenant := map[string][]outgoing{}
	for i := range samples {
		tenant := t.take(&samples[i])
		if len(byTenant[tenant]) == i { // all samples so far have this tenant, as usual, so they needn't be copied
			byTenant[tenant] = samples[: i+1 : i+1]
		} else {
			byTenant[tenant] = append(byTenant[tenant], samples[i])
		}
	}
	for tenant := range byTenant {
		t.first.CompareAndSwap(nil, &tenant)
		if *t.first.Load() != tenant && !t.settled.Swap(true) {
			zerolog.Ctx(ctx).Warn().Strs("tenants", []string{*t.first.Load(), tenant}).
				Msg("the target gets several tenants in the header X-Scope-OrgID; if it ignores that header, as Prometheus does, their series are mixed: " +
					"set tenant_label for it, or multi_tenant if it keeps them apart")
		}
	}
	return byTenant
}

// take rewrites a sample's tenant label for the server, and returns the X-Scope-OrgID value to send, or "".
func (t *tenants) take(s *outgoing) string {
	tenant := ""
	if strings.Contains(string(s.Labels), metric.TenantLabel) { // a quick check that usually avoids the slower Get
		tenant = s.Labels.Get(metric.TenantLabel)
	}
	switch {
	case t.label != "":
		own := s.Labels.Get(t.label)
		if own != "" || tenant != "" {
			s.Labels = s.Labels.With(metric.TenantLabel, "").With(t.label, tenant)
		}
		for name := "exported_" + t.label; own != ""; name = "exported_" + name {
			displaced := s.Labels.Get(name)
			s.Labels = s.Labels.With(name, own)
			own = displaced
		}
	case tenant != "" && (t.fixed == "" || t.fixed == tenant):
		s.Labels = s.Labels.With(metric.TenantLabel, "")
		if t.fixed == "" {
			return tenant
		}
	}
	return ""
}
