package brokertest_test

import (
	"cmp"
	"encoding/base64"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/leatlog/leat/broker/brokertest"
)

// TestPrincipals checks that the ACLs of a user apply however it logs in, also on the admin port.
func TestPrincipals(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	b := s.start("SASL_SSL", withACLs("ssl.client.auth=sufficient", "admin.listener=127.0.0.1:0")...)
	admin := kadm.NewClient(s.client(b.Addr(), s.as("admin")...))
	_, err := admin.CreateTopics(testContext(t), 1, 1, nil, "hers", "concealed")
	s.must(err)
	s.allow(admin, "alice", kadm.NewACLs().Clusters().Topics("hers").Operations(kadm.OpDescribe))
	token := s.token("alice", time.Hour)
	for request, opts := range map[adminRequest][]kgo.Opt{
		{authorization: basic("alice:alice-secret")}: s.as("alice"),
		{authorization: "Bearer " + token}:           {kgo.DialTLSConfig(s.tls("")), kgo.SASL(oauth.Auth{Token: token}.AsMechanism())},
		{certificate: "alice"}:                       {kgo.DialTLSConfig(s.tls("alice"))},
	} {
		if topics, err := kadm.NewClient(s.client(b.Addr(), opts...)).ListTopics(testContext(t)); !slices.Equal(topics.Names(), []string{"hers"}) {
			t.Errorf("%+v: topics %q, %v", request, topics.Names(), err)
		}
		if status, body := s.get(b.Running().AdminAddr(), request); !strings.Contains(body, `"hers"`) || strings.Contains(body, "concealed") {
			t.Errorf("%+v: status %d:\n%s", request, status, body)
		}
	}
}

func TestAdminPortLogin(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	password := basic("admin:admin-secret")
	for setting, requests := range map[string]map[adminRequest]int{
		"ssl.client.auth=none": {
			{}: 401, {path: "/"}: 401, {authorization: basic("admin:wrong")}: 401, {certificate: "admin"}: 401,
			{authorization: "Bearer " + newSecured(t).token("admin", time.Hour)}: 401,

			{authorization: password}: 200, {authorization: basic("alice:alice-secret")}: 403,
			{authorization: password, host: "leat.test"}: 200, {authorization: password, host: "evil.test"}: 403,
			{authorization: password, origin: "https://evil.test"}: 403, {authorization: password, scheme: "http"}: 400,
		},
		"listener.name.plaintext.ssl.client.auth=required": {
			{authorization: password}: 401, {certificate: "admin"}: 401, {certificate: "bob", authorization: password}: 200,
			{path: "/healthz", host: "probe.test"}: 200, {path: "/readyz"}: 200,
		},
		"admin.security.protocol=PLAINTEXT": {{scheme: "http"}: 403, {scheme: "http", path: "/healthz"}: 200},
	} {
		address := s.start("SASL_SSL", withACLs(setting, "admin.listener=127.0.0.1:0", "admin.allowed.hosts=leat.test")...).Running().AdminAddr()
		for request, want := range requests {
			if got, body := s.get(address, request); got != want {
				t.Errorf("%s, %+v: got %d, want %d: %.100s", setting, request, got, want, body)
			}
		}
	}
}

// adminRequest is a request for /metrics over HTTPS, unless its fields change that.
type adminRequest struct{ scheme, path, certificate, authorization, host, origin string }

func basic(login string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(login)) }

func (s *secured) get(address string, r adminRequest) (status int, body string) {
	request, err := http.NewRequest(http.MethodGet, cmp.Or(r.scheme, "https")+"://"+address+cmp.Or(r.path, "/metrics"), nil)
	s.must(err)
	request.Host = r.host
	request.Close = true
	request.Header = http.Header{"Authorization": {r.authorization}, "Origin": {r.origin}}
	response, err := (&http.Transport{TLSClientConfig: s.tls(r.certificate)}).RoundTrip(request)
	s.must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	s.must(err)
	return response.StatusCode, string(text)
}

// The label of a group is escaped, but its ACLs have the real name.
func TestMetricsHideGroupsWithEscapedNames(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, aclOptions("node.id=1", "admin.listener=127.0.0.1:0")...)
	admin := connectAs(t, b.Addr(), "admin")
	admin.create("a")
	admin.commitOffset(`team\shown`, "a")
	admin.commitOffset(`team\concealed`, "a")
	admin.permit("alice", "allow describe cluster,topic,group *", `deny describe group team\concealed`)
	_, body := newSecured(t).get(b.Running().AdminAddr(), adminRequest{scheme: "http", authorization: basic("alice:password")})
	if shown, concealed := strings.Contains(body, `\shown`), strings.Contains(body, "concealed"); !shown || concealed {
		t.Errorf("the metrics show the allowed group: %t, the denied group: %t", shown, concealed)
	}
}
