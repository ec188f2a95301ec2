package metrics

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/metric"
)

// tenantHeader names the tenant of a request, as for Mimir and Cortex.
const tenantHeader = "X-Scope-OrgID"

// validTenant matches the names that Mimir accepts, and those of only dots. It answers 401 to others, and all tenants would wait for them.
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

// TenantLabel sends the tenant of a sample as a label with this name, for a server that ignores the header X-Scope-OrgID, such as
// Prometheus. If a series has that label already, it is renamed to exported_<name>.
func TenantLabel(name string) RemoteWriteOption {
	return func(t *remoteTarget) { t.tenants.label = name }
}

// MultiTenant says that the server keeps tenants apart by the header X-Scope-OrgID, as Mimir does. A sink cannot find that out.
// So without this option or [TenantLabel], it logs a warning when it sends the samples of a second tenant.
func MultiTenant() RemoteWriteOption {
	return func(t *remoteTarget) { t.tenants.settled.Store(true) }
}

// tenants decides how a server learns the tenants of samples.
type tenants struct {
	// label is that of TenantLabel, and fixed the tenant that the user has given for all requests.
	label, fixed string
	// first is the tenant of the first request. settled is set if a second one needs no warning.
	first   atomic.Pointer[string]
	settled atomic.Bool
}

// split returns the samples for each value of the header, in their order and with the labels that the server gets.
func (t *tenants) split(ctx context.Context, samples []outgoing) map[string][]outgoing {
	byTenant := map[string][]outgoing{}
	for i := range samples {
		tenant := t.take(&samples[i])
		byTenant[tenant] = append(byTenant[tenant], samples[i])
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

// take changes the labels of a sample to those that the server gets, and returns the value for the header, or "".
func (t *tenants) take(s *outgoing) string {
	tenant := ""
	if strings.Contains(string(s.Labels), metric.TenantLabel) { // faster than Get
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
