package metadata

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

func imageAfter(t rapid.TB, image *Image, changes ...Change) *Image {
	t.Helper()
	next, _, err := image.Apply(0, 0, changes)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func viaSnapshot(t rapid.TB, image *Image) *Image {
	t.Helper()
	restored, err := DecodeImage(image.Encode())
	if err != nil || !bytes.Equal(restored.Encode(), image.Encode()) {
		t.Fatalf("snapshot %s: %v", image.Encode(), err)
	}
	return restored
}

func drawOne[T any](t *rapid.T, values ...T) T { return rapid.SampledFrom(values).Draw(t, "") }

// TestACLsAgainstModel compares the sorted lists with a check of every single ACL.
func TestACLsAgainstModel(t *testing.T) {
	names := strings.Fields("* a aa aab ab aba abb b ba")
	rapid.Check(t, func(t *rapid.T) {
		image := Empty()
		var model []ACL
		for range 4 {
			var changes []Change
			for range rapid.IntRange(0, 8).Draw(t, "changes") {
				c := &ACLChange{ACL: ACL{drawOne(t, kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup), drawOne(t, prefixed, literal),
					drawOne(t, kmsg.ACLOperationWrite, kmsg.ACLOperationAll, kmsg.ACLOperationDescribeTokens), drawOne(t, kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny),
					drawOne(t, names...), drawOne(t, "User:a", EveryUser, "User:b"), drawOne(t, "*", "0:0:0:0:0:0:0:1", "::/64", "10.0.0.1", "10.0.0.0/8")}}
				if len(model) > 0 && drawOne(t, false, false, true) {
					c.ACL = drawOne(t, model...)
					c.Removed = true
				}
				model = slices.DeleteFunc(model, func(a ACL) bool { return a == c.ACL })
				if !c.Removed {
					model = append(model, c.ACL)
				}
				changes = append(changes, c)
			}
			image = imageAfter(t, image, changes...)
		}
		access := Access{"User:a", netip.IPv6Loopback(), kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, drawOne(t, false, true)}
		for _, acls := range []*ACLs{image.ACLs(), viaSnapshot(t, image).ACLs()} {
			some := false
			for _, name := range append(strings.Fields("z *z az aaz aabz abz abaz abbz bz baz"), names...) {
				found := false
				says := map[kmsg.ACLPermissionType]bool{}
				for _, a := range model {
					matchesWildcard := a.Pattern == literal && a.Name == "*"
					matchesPrefix := a.Pattern == prefixed && strings.HasPrefix(name, a.Name)
					matchesName := a.Name == name || matchesWildcard || matchesPrefix
					if a.Resource == access.Resource && matchesName {
						found = true
						if a.Principal != "User:b" && a.Host[0] != '1' && a.Operation != kmsg.ACLOperationDescribeTokens {
							says[a.Permission] = true
						}
					}
				}
				want := !says[kmsg.ACLPermissionTypeDeny] && (says[kmsg.ACLPermissionTypeAllow] || (!found && access.Default))
				some = some || want
				if acls.Allow(&access, name) != want {
					t.Fatalf("%s: want %t with %v", name, want, model)
				}
			}
			if count, _ := acls.Size(); count != len(model) || acls.AllowSome(&access) != some {
				t.Fatalf("%d ACLs, want %t for some topic with %v", count, some, model)
			}
		}
	})
}

func TestQuotaPrecedence(t *testing.T) {
	u := QuotaName{Name: "u"}
	c := QuotaName{Name: "c"}
	all := QuotaName{Default: true}
	order := []QuotaEntity{{User: u, ClientID: c}, {User: u, ClientID: all}, {User: u}, {User: all, ClientID: c}, {User: all, ClientID: all}, {User: all}, {ClientID: c}, {ClientID: all}}
	image := Empty()
	for i, e := range order {
		image = imageAfter(t, image, &QuotaChange{QuotaEntity: e, Key: FetchQuota.String(), Value: new(float64(i + 1))})
	}
	image = viaSnapshot(t, image)
	if _, e := image.Quotas().ForClient(FetchQuota, "u", ""); e != order[1] {
		t.Errorf("without a client id: %v", e)
	}
	for i, want := range order {
		before := image
		image = imageAfter(t, image, &QuotaChange{QuotaEntity: want, Key: FetchQuota.String()})
		if rate, e := before.Quotas().ForClient(FetchQuota, "u", "c"); e != want || rate != float64(i+1) {
			t.Errorf("got %v for %v, want %v", rate, e, want)
		}
	}
	if count, text := image.Quotas().Size(); count != 0 || text != 0 || image.Quotas().Has(FetchQuota) {
		t.Errorf("%d entities with %d bytes are left", count, text)
	}
}

// BenchmarkAllow measures one decision. The ACLs are literal, prefixed and wildcards in equal parts.
func BenchmarkAllow(b *testing.B) {
	for _, count := range []int{10, 1000, 100_000} {
		b.Run(fmt.Sprint("acls=", count), func(b *testing.B) {
			var changes []Change
			for i := range count {
				acl := ACL{kmsg.ACLResourceTypeTopic, literal, kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow, fmt.Sprintf("team-%d-", i), fmt.Sprint("User:", i), Wildcard}
				if i%3 == 1 {
					acl.Pattern = prefixed
				} else if i%3 == 2 {
					acl.Name = Wildcard
				}
				changes = append(changes, &ACLChange{ACL: acl})
			}
			acls := imageAfter(b, Empty(), changes...).ACLs()
			access := Access{Principal: "User:7", Operation: kmsg.ACLOperationRead, Resource: kmsg.ACLResourceTypeTopic}
			b.ReportAllocs()
			for b.Loop() {
				if !acls.Allow(&access, "team-7-orders") {
					b.Fatal("denied")
				}
			}
		})
	}
}
