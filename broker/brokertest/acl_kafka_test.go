package brokertest_test

import (
	"errors"
	"fmt"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// aclScenario is what a client may do.
type aclScenario struct {
	name, user string
	acls       []string
	// brief compares only what depends on permissions, because some requests succeed.
	brief bool
}

func aclScenarios() []aclScenario {
	const named = "topic,group,transactional-id"
	list := []aclScenario{
		{name: "no-login"},
		{name: "no-permission", user: "alice"},
		{name: "other-resource", user: "alice", acls: []string{"allow all " + named + " secre", "allow all " + named + " secrets+"}},
		{name: "other-host", user: "alice", acls: []string{"allow all cluster," + named + " * 192.0.2.1"}},
		{name: "denied", user: "alice", acls: []string{"allow all cluster," + named + " secret+", "deny all cluster," + named + " s+"}},
		{"one-topic", "alice", []string{"allow all topic secret 127.0.0.1", "allow all group,transactional-id *"}, true},
		{"all-but-read", "alice", []string{"allow all " + named + " secret+", "deny read " + named + " *"}, true},
		{"all-but-describe", "alice", []string{"allow all " + named + " secret+", "deny describe " + named + " *"}, true},
	}
	for resource := range strings.FieldsSeq("topic group transactional-id cluster") {
		list = append(list, aclScenario{resource, "alice", []string{"allow all " + resource + " secret+"}, true})
	}
	for operation := range strings.FieldsSeq("read write create delete alter describe describe-configs alter-configs cluster-action idempotent-write") {
		list = append(list, aclScenario{operation, "alice", []string{"allow " + operation + " cluster," + named + " secret+"}, true})
	}
	return list
}

// quickACLScenarios are the scenarios that run without LEAT_TEST_SLOW.
var quickACLScenarios = []string{"no-login", "no-permission", "one-topic"}

// aclDeviations are the answers that differ from Kafka's on purpose, by request and scenario.
var aclDeviations = map[string]string{
	// Followers must use the listener for nodes.
	"Fetch as a follower up to v18, cluster":        "v4 {{secret {error=CLUSTER}}} v13 {{{error=CLUSTER}}}",
	"Fetch as a follower up to v18, cluster-action": "v4 {{secret {error=CLUSTER}}} v13 {{{error=CLUSTER}}}",
}

// TestAuthorizationAsKafka sends every version of every API that the broker advertises, in each of the
// scenarios. It compares the responses with those of Apache Kafka 4.4.
//
// With LEAT_TEST_ORACLE=127.0.0.1:19592 it first records these from a new Kafka with the settings in
// testdata/authorization-kafka.properties.
func TestAuthorizationAsKafka(t *testing.T) {
	t.Parallel()
	const golden = "testdata/authorization-kafka-4.4.txt"
	address := startWithACLs(t)
	apis := connectAs(t, address, "").exchange(&kmsg.ApiVersionsRequest{}, 0).(*kmsg.ApiVersionsResponse).ApiKeys
	apis[0].MinVersion = 3 // older versions of Produce are only advertised
	scenarios := aclScenarios()
	if oracle := os.Getenv("LEAT_TEST_ORACLE"); oracle != "" {
		if err := os.WriteFile(golden, []byte(askEverything(t, oracle, apis, scenarios).String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !slow.Enabled() {
		scenarios = slices.DeleteFunc(scenarios, func(s aclScenario) bool { return !slices.Contains(quickACLScenarios, s.name) })
	}
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	got := parseTranscript(askEverything(t, address, apis, scenarios).String())
	want := parseTranscript(string(text))
	if len(scenarios) == len(aclScenarios()) && len(got) != len(want) {
		t.Errorf("%d answers, Kafka gave %d", len(got), len(want))
	}
	for key, own := range aclDeviations {
		if want[key] == own {
			t.Errorf("%s is no deviation", key)
		}
		want[key] = own
	}
	for key := range got {
		if got[key] != want[key] {
			t.Errorf("%s:\n Leat %s\nKafka %s", key, got[key], want[key])
		}
	}
}

// transcript has the answers to requests. Scenarios with the same answer share a line.
type transcript struct {
	requests []string
	lines    map[string][][2]string // scenarios and answer, by request
}

func (s *transcript) add(request, scenario, answer string) {
	lines := s.lines[request]
	if lines == nil {
		s.requests = append(s.requests, request)
	}
	if n := slices.IndexFunc(lines, func(line [2]string) bool { return line[1] == answer }); n >= 0 {
		lines[n][0] += " " + scenario
	} else {
		s.lines[request] = append(lines, [2]string{scenario, answer})
	}
}

func (s *transcript) String() string {
	var text strings.Builder
	for _, request := range s.requests {
		fmt.Fprintln(&text, request)
		for _, line := range s.lines[request] {
			fmt.Fprintf(&text, "  %s: %s\n", line[0], line[1])
		}
	}
	return text.String()
}

func parseTranscript(text string) map[string]string {
	answers := map[string]string{}
	request := ""
	for line := range strings.Lines(text) {
		scenarios, answer, ok := strings.Cut(strings.TrimSpace(line), ": ")
		if !ok {
			request = scenarios
			continue
		}
		for scenario := range strings.FieldsSeq(scenarios) {
			answers[request+", "+scenario] = answer
		}
	}
	return answers
}

// createSecrets creates a topic, a group that reads it, and a transaction that writes it.
func createSecrets(admin *wireConn) requestMaker {
	ids := requestMaker{secretName: admin.create(secretName), doomedName: admin.create(doomedName), absentName: {1, 2, 3}}
	for kind := range int8(2) {
		admin.succeed(&kmsg.FindCoordinatorRequest{CoordinatorKey: secretName, CoordinatorType: kind}, 3)
	}
	admin.succeed(ids.about(kmsg.OffsetCommit, secretName), 8)
	await.True(admin.t, "the member has its partition", func() bool {
		a := admin.succeed(&kmsg.ConsumerGroupHeartbeatRequest{Group: secretName, MemberID: "member", RebalanceTimeoutMillis: 900_000,
			SubscribedTopicNames: []string{secretName}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}, 1).(*kmsg.ConsumerGroupHeartbeatResponse).Assignment
		return a != nil && len(a.Topics) > 0
	})
	producer := admin.succeed(&kmsg.InitProducerIDRequest{TransactionalID: new(secretName), TransactionTimeoutMillis: 900_000}, 2).(*kmsg.InitProducerIDResponse)
	add := ids.about(kmsg.AddPartitionsToTxn, secretName).(*kmsg.AddPartitionsToTxnRequest)
	add.ProducerID = producer.ProducerID
	add.ProducerEpoch = producer.ProducerEpoch
	admin.succeed(add, 3)
	return ids
}

func askEverything(t *testing.T, address string, apis []kmsg.ApiVersionsResponseApiKey, scenarios []aclScenario) *transcript {
	admin := connectAs(t, address, "admin")
	p := aclProbe{admin: admin, ids: createSecrets(admin)}
	all := &transcript{lines: map[string][][2]string{}}
	for _, p.aclScenario = range scenarios {
		admin.permit("alice", p.acls...)
		p.conn = connectAs(t, address, p.user)
		for _, api := range apis {
			key := kmsg.Key(api.ApiKey)
			for _, v := range append([]requestVariant{{key: key}}, requestVariants...) {
				if v.key != key {
					continue
				}
				var text, last string // lists the versions at which the answer changes
				for version := max(api.MinVersion, v.since); version <= api.MaxVersion; version++ {
					if answer := p.ask(t, v, version); answer != last {
						text, last = fmt.Sprintf("%s v%d %s", text, version, answer), answer
					}
				}
				all.add(fmt.Sprintf("%s%s up to v%d", key.Name(), v.name, api.MaxVersion), p.name, text[1:])
			}
		}
	}
	askAboutLists(admin, all)
	return all
}

// aclProbe sends the requests of a scenario.
type aclProbe struct {
	aclScenario
	admin, conn *wireConn
	ids         requestMaker
}

func (p *aclProbe) ask(t *testing.T, v requestVariant, version int16) string {
	names := []string{secretName, absentName}
	switch v.key {
	case kmsg.DeleteTopics:
		names[0] = doomedName
	case kmsg.Metadata:
		names[1] = "secret!" // cannot be created
	}
	request := p.ids.about(v.key, names...)
	request.SetVersion(version)
	if v.change != nil {
		v.change(p.ids, request)
	}
	response, err := p.conn.request(request, version)
	if err != nil || p.user == "" {
		p.conn.Close()
		p.conn = connectAs(t, p.conn.RemoteAddr().String(), p.user)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "silence"
	case err != nil:
		return "closed"
	}
	if r, ok := response.(*kmsg.DeleteTopicsResponse); ok && slices.ContainsFunc(r.Topics, func(t kmsg.DeleteTopicsResponseTopic) bool { return t.ErrorCode == 0 }) {
		deleted := p.ids[doomedName]
		await.True(t, "the topic exists again", func() bool {
			p.ids[doomedName] = p.admin.create(doomedName)
			return p.ids[doomedName] != deleted
		})
	}
	return "{" + render(reflect.ValueOf(response), p.brief) + "}"
}

// askAboutLists changes and describes ACLs and quotas, with valid and invalid values.
func askAboutLists(admin *wireConn, all *transcript) {
	ask := func(name string, r kmsg.Request) {
		all.add(kmsg.NameForKey(r.Key())+" "+name, "admin", "{"+render(reflect.ValueOf(admin.exchange(r, r.MaxVersion())), false)+"}")
	}
	for _, entity := range []string{"user=a", "user", "user=a client-id=b", "user client-id", "client-id=b", "ip=192.0.2.1", "ip=192.0.2.1 user=a", "group=a", "user=", ""} {
		for _, key := range []string{"producer_byte_rate", "connection_creation_rate"} {
			ask(key+" for ("+entity+")", quotaRequest(entity, key, 1e9))
		}
	}
	for _, rate := range []float64{0, -1, 1.5} {
		for _, key := range []string{"consumer_byte_rate", "controller_mutation_rate", "unknown"} {
			ask(fmt.Sprint(key, "=", rate), quotaRequest("user=a", key, rate))
		}
	}
	admin.permit("alice") // the broker then has the quotas too
	admin.permit("carol", "allow read topic,group ab", "deny write topic a+", "allow all topic * 192.0.2.1", "allow read topic ab+", "allow read topic abc+")
	for _, entity := range []string{"", "user=a", "user", "user=*", "client-id=* user=a", "ip=*", "ip=* user=a", "user=a user=b", "group=a"} {
		var request kmsg.DescribeClientQuotasRequest
		for _, e := range quotaEntry(entity, "", 0).Entity {
			c := kmsg.DescribeClientQuotasRequestComponent{EntityType: e.Type, Match: e.Name}
			if e.Name == nil {
				c.MatchType = kmsg.QuotasMatchTypeDefault
			} else if *e.Name == "*" {
				c.MatchType = kmsg.QuotasMatchTypeAny
				c.Match = nil
			}
			request.Components = append(request.Components, c)
		}
		for _, request.Strict = range []bool{false, true} {
			ask(fmt.Sprintf("(%s) strict=%t", entity, request.Strict), &request)
		}
	}
	for pattern := kmsg.ACLResourcePatternTypeAny; pattern <= kmsg.ACLResourcePatternTypePrefixed; pattern++ {
		ask(pattern.String(), &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: new("ab"), ResourcePatternType: pattern, Operation: 1, PermissionType: 1})
	}
	read := kmsg.DeleteACLsRequestFilter{ResourceType: 1, ResourceName: new("ab"), ResourcePatternType: kmsg.ACLResourcePatternTypeMatch, Operation: kmsg.ACLOperationRead, PermissionType: 1}
	ask("with the same filter twice", &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{read, read}})
	for _, acl := range []string{"deny write topic a+", "allow read topic +", "allow read topic a 10.0.0.0/8", "allow read topic a 10.0.0.0/33", "allow read topic a name",
		"allow describe delegation-token a", "allow create-tokens user User:a"} {
		ask(acl, aclsOf("carol", acl))
	}
	invalid := aclsOf("carol", "allow read cluster,topic a")
	invalid.Creations[0].ResourceName = "other"
	invalid.Creations[1].Principal = "carol"
	ask("with invalid names", invalid)
}

// render returns the fields of a response that are not zero, with lists sorted. With brief it returns
// only names, authorized operations and errors of authorization.
func render(v reflect.Value, brief bool) string {
	var parts []string
	v = reflect.Indirect(v)
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if part := renderField(v, i, brief); part != "" {
				parts = append(parts, part)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			if item := render(v.Index(i), brief); item != "" || !brief {
				parts = append(parts, "{"+item+"}")
			}
		}
		slices.Sort(parts)
	case reflect.String:
		if !brief || strings.HasPrefix(v.String(), secretName) || strings.HasPrefix(v.String(), "__") {
			return v.String()
		}
	default:
		if !brief {
			return fmt.Sprint(v)
		}
	}
	return strings.Join(parts, " ")
}

func renderField(parent reflect.Value, i int, brief bool) string {
	f := parent.Field(i)
	if f.IsZero() {
		return ""
	}
	name := parent.Type().Field(i).Name
	switch name {
	case "Version", "ErrorMessage", "UnknownTags", "Brokers", "ClusterID", "ApiKeys", "SupportedFeatures", "FinalizedFeatures", "FinalizedFeaturesEpoch", "RecordBatches":
		return ""
	case "ErrorCode", "ConfigErrorCode":
		if text, denial := strings.CutSuffix(kerr.TypedErrorForCode(int16(f.Int())).Message, "_AUTHORIZATION_FAILED"); denial || !brief {
			return "error=" + text
		}
	case "AuthorizedOperations", "ClusterAuthorizedOperations":
		if f.Int() == math.MinInt32 {
			return "operations=none"
		}
		return fmt.Sprintf("operations=%x", f.Int())
	case "TopicID", "ProducerID":
		if !brief && (name == "TopicID" || f.Int() > 0) {
			return name
		}
	}
	text := render(f, brief)
	if text == "" || brief {
		return text
	}
	return name + "=" + text
}
