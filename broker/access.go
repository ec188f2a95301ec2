package broker

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// aclSettings configure authorization. All nodes of a cluster need the same values, because each node
// checks the requests that it receives.
type aclSettings struct {
	Enable        bool   // authorizer.class.name
	SuperUsers    string // super.users, such as "User:admin;User:CN=ops,O=Example"
	AllowEveryone bool   // allow.everyone.if.no.acl.found
}

// quotaSettings configure how much a client can use at once before its quota slows it down. The
// quotas themselves are part of the metadata of the cluster (KIP-546).
type quotaSettings struct {
	Windows         int32         // quota.window.num
	Window          time.Duration // quota.window.size.seconds
	MutationWindows int32         // controller.quota.window.num
	MutationWindow  time.Duration // controller.quota.window.size.seconds
}

const standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

var (
	authorizerClass = rule{words: []string{"", standardAuthorizer}, form: "an empty value, " + standardAuthorizer}
	principalList   = rule{form: "principals such as User:admin, separated by semicolons", accepts: func(list string) bool {
		return !slices.ContainsFunc(splitPrincipals(list), func(p string) bool { return !strings.Contains(p, ":") })
	}}
)

// splitPrincipals splits a list of principals. The separator is a semicolon, because certificate subjects contain
// commas.
func splitPrincipals(list string) (principals []string) {
	for p := range strings.SplitSeq(list, ";") {
		p = strings.TrimSpace(p)
		if p != "" {
			principals = append(principals, p)
		}
	}
	return principals
}

func (s *aclSettings) authorization() authorize.Config {
	return authorize.Config{Enable: s.Enable, SuperUsers: splitPrincipals(s.SuperUsers), AllowEveryone: s.AllowEveryone}
}

// warnAboutACLs warns about settings that are likely mistakes, because they allow either everything or nothing.
func (b *Broker) warnAboutACLs() {
	count, _ := b.node.Log.Published().ACLs().Size()
	switch s := &b.cfg.tuning.ACLs; {
	case !s.Enable && (count > 0 || s.SuperUsers != ""):
		b.logger.Warn().Int("acls", count).Msg("this node ignores ACLs and super.users, so every client may do everything: set authorizer.class.name=" + standardAuthorizer)
	case s.Enable && count == 0 && s.SuperUsers == "" && !s.AllowEveryone:
		b.logger.Warn().Msg("there are no ACLs, and no client may create any: set super.users")
	}
}

// newQuotaMeter returns a quota meter that reports throttling in a metric and in the log.
func (b *Broker) newQuotaMeter() *limit.Meter {
	throttled := prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "leat", Name: "quota_exceeded_total",
		Help: "Number of requests and connections that exceeded a quota."}, []string{"quota"})
	b.metrics.registry.MustRegister(throttled)
	var counters [metadata.QuotaKinds]prometheus.Counter
	var loggers [metadata.QuotaKinds]zerolog.Logger
	s := &b.cfg.tuning.Quotas
	cfg := limit.MeterConfig{Now: time.Now, Quotas: func() *metadata.Quotas { return b.node.Log.Published().Quotas() },
		Throttled: func(kind metadata.QuotaKind, clients metadata.QuotaEntity, delay time.Duration) {
			counters[kind].Inc()
			if e := loggers[kind].Info(); e.Enabled() {
				e.Stringer("quota", kind).Str("clients", fmt.Sprintf("%.200q", clients)).Stringer("delay", delay.Round(time.Millisecond)).
					Msg("clients exceed their quota and are being throttled: change the quota with `leat quota set`")
			}
		}}
	for kind := range metadata.QuotaKinds {
		counters[kind] = throttled.WithLabelValues(kind.String())
		loggers[kind] = b.perMinute(1)
		// Kafka averages a rate over at least N-1 windows, so allow a burst of the same length.
		cfg.Burst[kind] = time.Duration(max(s.Windows-1, 1)) * s.Window
	}
	cfg.Burst[metadata.MutationQuota] = time.Duration(s.MutationWindows) * s.MutationWindow
	return limit.NewMeter(cfg)
}
