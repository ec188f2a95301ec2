package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/net/server"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// serverLimits returns the limits of client connections.
func (b *Broker) serverLimits(ctx context.Context) (server.Limits, error) {
	l := &b.cfg.Limits
	overrides := map[netip.Addr]int{}
	for _, text := range l.ConnectionOverrides {
		host, count, _ := splitOverride(text)
		ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return server.Limits{}, invalid("max.connections.per.ip.overrides", text, err.Error())
		}
		for _, ip := range ips {
			overrides[ip.Unmap().WithZone("")] = count
		}
	}
	ofIP := func(ip netip.Addr) int {
		if count, ok := overrides[ip]; ok {
			return count
		}
		return int(*l.ConnectionsPerIP)
	}
	s := &spool{fs: b.env.FS, dir: path.Join(b.cfg.DataDir, spoolDir), keepFree: *b.cfg.MinFree}
	return server.Limits{RequestBytes: int(l.RequestBytes), Idle: l.ConnectionIdle, RequestTime: l.RequestReadTimeout, Memory: int(l.RequestMemory),
		Connections: new(int(*l.Connections)), ConnectionsOfIP: ofIP, ConnectionsPerUser: int(l.ConnectionsPerUser),
		Spool: s.create, Reached: b.limitReached, Slowed: b.clientSlowed}, s.fs.RemoveAll(s.dir)
}

// handlerLimits returns the limits of what clients store.
func (b *Broker) handlerLimits() handler.Limits {
	l := &b.cfg.Limits
	return handler.Limits{TrustBatches: !*l.ValidateBatches, ProducerIDs: l.ProducerIDs, TransactionalIDs: l.TransactionalIDs,
		GroupBytes: l.GroupBytes, Reached: b.limitReached}
}

var connectionOverride = rule{form: "HOST:COUNT", accepts: func(s string) bool {
	_, _, ok := splitOverride(s)
	return ok
}}

// splitOverride splits HOST:COUNT. As in Kafka, an IPv6 address needs no brackets.
func splitOverride(text string) (host string, count int, ok bool) {
	colon := strings.LastIndexByte(text, ':')
	count, err := strconv.Atoi(text[colon+1:])
	return strings.Trim(text[:max(colon, 0)], "[]"), count, colon > 0 && err == nil && count >= 0
}

// limitReached counts and logs that a client was refused because of a setting.
func (b *Broker) limitReached(setting string, client wire.Client) {
	b.metrics.limited.WithLabelValues(setting).Inc()
	b.logClient(zerolog.WarnLevel, setting, client).Str("setting", setting).
		Msg("client refused at a limit: fix the client or raise the setting")
}

// clientSlowed logs that a client has to wait. It is not a warning, because the wait causes no error.
func (b *Broker) clientSlowed(cause string, client wire.Client) {
	b.logClient(zerolog.InfoLevel, cause, client).Msgf("client slowed down because %s", cause)
}

// logClient begins a log line about a client. The line is written at most once a minute for each key.
func (b *Broker) logClient(level zerolog.Level, key string, client wire.Client) *zerolog.Event {
	sampler, _ := b.limitLogs.LoadOrStore(key, &zerolog.BurstSampler{Burst: 1, Period: time.Minute})
	logger := b.logger.Sample(sampler.(zerolog.Sampler))
	return logger.WithLevel(level).Str("principal", client.Principal).Stringer("ip", client.IP)
}

// spoolDir is the directory, in the data directory, of large requests that are not complete yet.
const spoolDir = "requests.tmp"

// spool creates the files of such requests.
type spool struct {
	fs       vfs.FS
	dir      string
	keepFree int64
	last     atomic.Int64
}

func (s *spool) create(size int) (server.SpoolFile, error) {
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return nil, err
	}
	if free, _, err := s.fs.Space(s.dir); err == nil && free < uint64(s.keepFree)+uint64(size) {
		return nil, vfs.ErrNoSpace
	}
	name := path.Join(s.dir, fmt.Sprint(s.last.Add(1)))
	file, err := s.fs.Create(name)
	return spoolFile{file, s.fs, name}, err
}

type spoolFile struct {
	vfs.File
	fs   vfs.FS
	name string
}

func (f spoolFile) Close() error { return errors.Join(f.File.Close(), f.fs.Remove(f.name)) }
