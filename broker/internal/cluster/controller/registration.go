package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// controllerRole is a feature in the registration of a broker that is also a controller.
// Kafka's request has no field for the roles of a node.
const controllerRole = "leat.controller"

// RegistrationRequest returns the request that registers b. The controller decides its Epoch
// and whether it is fenced. The caller adds the cluster's id and the previous epoch.
func RegistrationRequest(b *metadata.Broker) *kmsg.BrokerRegistrationRequest {
	r := kmsg.NewPtrBrokerRegistrationRequest()
	r.SetVersion(r.MaxVersion())
	r.BrokerID = b.ID
	r.IncarnationID = b.Incarnation
	if b.Rack != "" {
		r.Rack = &b.Rack
	}
	if !b.Directory.IsZero() {
		r.LogDirs = [][16]byte{b.Directory}
	}
	for _, l := range b.Listeners {
		r.Listeners = append(r.Listeners, kmsg.BrokerRegistrationRequestListener{Name: l.Name, Host: l.Host, Port: uint16(l.Port)})
	}
	for _, f := range b.Features {
		r.Features = append(r.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.Min, MaxSupportedVersion: f.Max})
	}
	if slices.Contains(b.Roles, "controller") {
		r.Features = append(r.Features, kmsg.BrokerRegistrationRequestFeature{Name: controllerRole, MinSupportedVersion: 1, MaxSupportedVersion: 1})
	}
	return r
}

// registeredBroker is the inverse of RegistrationRequest.
func registeredBroker(r *kmsg.BrokerRegistrationRequest) *metadata.Broker {
	b := &metadata.Broker{ID: r.BrokerID, Incarnation: r.IncarnationID, Roles: []string{"broker"}}
	if r.Rack != nil {
		b.Rack = *r.Rack
	}
	if len(r.LogDirs) > 0 {
		b.Directory = r.LogDirs[0]
	}
	for _, l := range r.Listeners {
		b.Listeners = append(b.Listeners, metadata.Listener{Name: l.Name, Host: l.Host, Port: int32(l.Port)})
	}
	for _, f := range r.Features {
		if f.Name == controllerRole {
			b.Roles = append(b.Roles, "controller")
			continue
		}
		b.Features = append(b.Features, metadata.FeatureRange{Name: f.Name, Min: f.MinSupportedVersion, Max: f.MaxSupportedVersion})
	}
	return b
}

// Shutdown is the way in which the last process of a broker has ended.
type Shutdown byte

const (
	CleanShutdown    Shutdown = iota // it has closed its logs
	Crash                            // it has not, but it synced records before it acknowledged them
	CrashWithoutSync                 // it has not, and it ran with flush=interval or flush=os
)

// shutdownTag is the tagged field of a registration with a Shutdown. Kafka's numbers start at 0.
const shutdownTag = 10_000

// SetShutdown tells the controller how the process with the previous broker epoch has ended. Kafka sends no
// previous epoch after a crash. Leat needs it to replace the old registration without waiting for its session.
func SetShutdown(request *kmsg.BrokerRegistrationRequest, s Shutdown) {
	request.UnknownTags.Set(shutdownTag, []byte{byte(s)})
}

// shutdownOf is the inverse of SetShutdown.
func shutdownOf(request *kmsg.BrokerRegistrationRequest) (s Shutdown) {
	request.UnknownTags.Each(func(tag uint32, data []byte) {
		if tag == shutdownTag && len(data) == 1 {
			s = Shutdown(data[0])
		}
	})
	return s
}
