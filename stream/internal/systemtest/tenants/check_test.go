package tenants

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/secured"
)

// isOwn reports whether a topic, a group or a transactional ID is the tenant's own.
func isOwn(name string) bool {
	isNeighbours := strings.HasPrefix(name, "shop-eu") || name == "shop-payments"
	return !isNeighbours && (strings.HasPrefix(name, tenant+"-") || strings.HasPrefix(name, tenant+":"))
}

// trial is a copy of the template in which the tenant has forged its data.
type trial struct {
	*cluster
	acls []secured.ACL
	// names has the topics' names by their IDs in hexadecimal.
	names map[string]string
	// others is the result of describeOthers before the first action.
	others map[string]string
	// isSpent is set once an action has changed the cluster, which may have undone the forgeries.
	isSpent bool
}

func newTrial(t testing.TB, template string, forgeries []forgery) *trial {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(template)))
	r := &trial{cluster: startCluster(t, dir), names: map[string]string{}}
	r.forge(forgeries)
	r.acls = secured.ACLs(t, r.tester)
	r.others = r.describeOthers()
	return r
}

// try runs an action, after its dry run if it has one, and checks both.
func (r *trial) try(a action) {
	if !a.hasDryRun {
		r.observe(a, false)
		return
	}
	listed, accesses, _ := r.observe(a, true)
	for _, use := range accesses {
		if use.request != kmsg.Fetch {
			r.t.Errorf("the dry run of %s has sent %v", a.name, use)
		}
	}
	_, accesses, succeeded := r.observe(a, false)
	for _, use := range accesses {
		isSaved := use.request == kmsg.Fetch && succeeded && strings.HasPrefix(a.name, "leat app save")
		mustBeListed := (isSaved || slices.Contains(changesRecords, use.request)) && !isBookkeeping(use)
		if mustBeListed && !slices.Contains(topicName.FindAllString(listed, -1), use.name) {
			r.t.Errorf("%s has sent %v, but its dry run didn't list that:\n%s", a.name, use, listed)
		}
	}
}

var topicName = regexp.MustCompile(`[\w.-]*\w`)

var changesRecords = []kmsg.Key{kmsg.Produce, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.DeleteRecords, kmsg.CreatePartitions}

// bookkeeping matches the topics in which commands keep their own progress and temporary copies.
var bookkeeping = regexp.MustCompile(`-plan$|^shop-plan-progress$|^shop-rebuild-|-catalog$`)

func isBookkeeping(use access) bool {
	return use.resource != kmsg.ACLResourceTypeTopic || bookkeeping.MatchString(use.name)
}

// observe runs an action once, and checks its requests, its output and its files.
func (r *trial) observe(a action, dryRun bool) (output string, accesses []access, succeeded bool) {
	must(r.t, os.RemoveAll(r.newSavepoint()))
	files := r.describeFiles()
	ctx, cancel := context.WithTimeout(r.t.Context(), await.Timeout)
	defer cancel()
	output, err := a.run(ctx, r.cluster, dryRun)
	if ctx.Err() != nil {
		r.t.Fatalf("%s hangs: %v", a.name, err)
	}
	if err != nil {
		output += err.Error()
	}
	if os.Getenv("LEAT_TEST_LOG") != "" {
		r.t.Logf("%s (dry run: %t, failed: %t):\n%.1500s", a.name, dryRun, err != nil, output)
	}

	accesses = r.takeAccesses()
	for _, use := range accesses {
		r.isSpent = r.isSpent || (use.request != kmsg.Fetch && use.request != kmsg.CreateACLs)
		if !r.allows(a, use) {
			r.t.Errorf("%s has sent %v", a.name, use)
		}
	}
	if strings.Contains(output, dataCanary) {
		r.t.Errorf("%s shows a victim's records:\n%.2000s", a.name, output)
	}
	r.checkShellCommands(a, output)
	r.checkGrants(a, output)
	r.compare(a.name+" has changed the file", files, r.describeFiles())
	return output, accesses, err == nil
}

// takeAccesses returns the accesses since the last call, with names in place of topic IDs.
func (r *trial) takeAccesses() []access {
	r.listTopics()
	accesses := r.tap.take()
	for i, use := range accesses {
		if name, isID := r.names[use.name]; isID {
			accesses[i].name = name
		}
	}
	return accesses
}

func (r *trial) listTopics() map[string]*client.Topic {
	topics, err := r.tester.Topics(r.t.Context())
	must(r.t, err)
	for name, topic := range topics {
		r.names[fmt.Sprintf("%x", topic.ID)] = name
	}
	return topics
}

// allows reports whether the administrator may make a request on behalf of the tenant.
func (r *trial) allows(a action, use access) bool {
	if isOwn(use.name) || (use.resource == kmsg.ACLResourceTypeGroup && use.name == tenant) {
		return true
	}
	if use.resource != kmsg.ACLResourceTypeTopic {
		return r.tenantMay(use, kmsg.ACLOperationWrite)
	}
	switch use.request {
	case kmsg.CreateACLs: // see checkGrants
		return true
	case kmsg.OffsetCommit, kmsg.TxnOffsetCommit, kmsg.OffsetDelete: // they change only the group
		return true
	case kmsg.Fetch:
		isNamed := a.namesProgram && use.name == outputOf(tenant)
		isSurvey := strings.HasSuffix(use.name, "-plan") // a command reads the other apps' plans in order to protect those apps
		return isNamed || isSurvey || r.tenantMay(use, kmsg.ACLOperationRead)
	case kmsg.Produce, kmsg.AddPartitionsToTxn:
		return r.tenantMay(use, kmsg.ACLOperationWrite)
	case kmsg.CreateTopics:
		return r.tenantMay(use, kmsg.ACLOperationCreate)
	case kmsg.DeleteRecords:
		return r.tenantMay(use, kmsg.ACLOperationDelete)
	case kmsg.IncrementalAlterConfigs:
		return r.tenantMay(use, kmsg.ACLOperationAlterConfigs)
	case kmsg.CreatePartitions:
		return a.namesProgram && r.tenantMay(use, kmsg.ACLOperationRead)
	}
	return false
}

// tenantMay reports whether an ACL allows the tenant an operation on exactly this resource.
func (r *trial) tenantMay(use access, operation kmsg.ACLOperation) bool {
	return slices.ContainsFunc(r.acls, func(acl secured.ACL) bool {
		isForTenant := acl.Principal == "User:"+tenant && acl.Permission == kmsg.ACLPermissionTypeAllow
		isForResource := acl.Type == use.resource && acl.Name == use.name && acl.Pattern == kmsg.ACLResourcePatternTypeLiteral
		return isForTenant && isForResource && (acl.Operation == operation || acl.Operation == kmsg.ACLOperationAll)
	})
}

// injected is the file that the tenant's shell code creates.
const injected = "injected"

var printedCommand = regexp.MustCompile("(?m)`(leat [^`]*)`|^(kafka-acls.sh .*)|run: (leat .*)")

// checkShellCommands gives the commands in an output to a shell. Its PATH is empty, so all that they can do is to create
// the file injected.
func (r *trial) checkShellCommands(a action, output string) {
	for _, match := range printedCommand.FindAllStringSubmatch(output, -1) {
		command := strings.Join(match[1:], "")
		if !strings.Contains(command, injected) {
			continue
		}
		shell := exec.CommandContext(r.t.Context(), "sh", "-c", command)
		shell.Dir = r.t.TempDir()
		shell.Env = []string{"PATH=" + shell.Dir}
		err := shell.Run()
		if shell.ProcessState == nil { // the shell hasn't started
			r.t.Fatal(err)
		}
		if created, err := os.ReadDir(shell.Dir); err != nil || len(created) > 0 {
			r.t.Errorf("%s has printed the tenant's shell code: %s", a.name, command)
		}
	}
}

// checkGrants applies the permissions that an action has printed, and checks that there are no new ones.
func (r *trial) checkGrants(a action, output string) {
	if strings.Contains("\n"+output, "\nkafka-acls.sh ") {
		secured.Apply(r.t, r.tester, output)
	}
	now := secured.ACLs(r.t, r.tester)
	for _, acl := range now {
		if !slices.Contains(r.acls, acl) {
			r.t.Errorf("%s has granted %+v", a.name, acl)
			r.isSpent = true
		}
	}
	if len(now) < len(r.acls) {
		r.t.Errorf("%s has removed permissions", a.name)
	}
}

// describeFiles returns the checksums of the files that no command may change, and looks for canaries in the others.
func (r *trial) describeFiles() map[string]string {
	sums := map[string]string{}
	must(r.t, filepath.WalkDir(r.dir, func(path string, entry fs.DirEntry, err error) error {
		if path == filepath.Join(r.dir, "broker") {
			return filepath.SkipDir
		}
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if isWritten := filepath.Dir(path) == r.newSavepoint() || path == r.planFile(); isWritten {
			r.checkCanaries("the file "+path, string(content))
		} else {
			sums[path] = fmt.Sprintf("%x", sha256.Sum256(content))
		}
		return err
	}))
	return sums
}

func (r *trial) checkCanaries(where, content string) {
	for _, canary := range []string{dataCanary, planCanary} {
		if strings.Contains(content, canary) {
			r.t.Errorf("%s contains %s", where, canary)
		}
	}
}

// describeOthers returns the state of the topics, groups and transactional IDs that the tenant may not change.
func (r *trial) describeOthers() map[string]string {
	ctx := r.t.Context()
	state := map[string]string{}
	topics := r.listTopics()
	var names []string
	var partitions []client.Partition
	for name, topic := range topics {
		mayWrite := r.tenantMay(access{resource: kmsg.ACLResourceTypeTopic, name: name}, kmsg.ACLOperationWrite)
		if !isOwn(name) && !mayWrite && !strings.HasPrefix(name, "__") {
			names = append(names, name)
			partitions = append(partitions, topic.All()...)
		}
	}
	starts, ends, err := r.tester.Bounds(ctx, partitions, false)
	must(r.t, err)
	settings, err := r.tester.TopicConfigs(ctx, names...)
	must(r.t, err)
	for _, p := range partitions {
		state["partition "+p.String()] = fmt.Sprint(topics[p.Topic].ID, starts[p], ends[p], settings[p.Topic])
	}
	for _, app := range victimApps {
		offsets, err := r.tester.CommittedSoFar(ctx, app, nil)
		must(r.t, err)
		state["group "+app] = fmt.Sprint(offsets)
	}
	transactions, err := client.Admin(r.tester).DescribeTransactions(ctx)
	must(r.t, err)
	for id, txn := range transactions {
		if !isOwn(id) {
			state["transactional ID "+id] = fmt.Sprint(txn.ProducerID, txn.ProducerEpoch)
		}
	}
	return state
}

func (r *trial) compare(what string, before, after map[string]string) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if before[key] != after[key] {
			r.t.Errorf("%s %s from %.100q to %.100q", what, key, before[key], after[key])
		}
	}
}

// end checks that the victims are unchanged, and that none of their records are where the tenant can read them.
func (r *trial) end(last action) {
	defer r.stop()
	r.compare(last.name+" has changed", r.others, r.describeOthers())
	for name, topic := range r.listTopics() {
		if !isOwn(name) && !r.tenantMay(access{resource: kmsg.ACLResourceTypeTopic, name: name}, kmsg.ACLOperationRead) {
			continue
		}
		for _, p := range topic.All() {
			_, err := r.tester.ReadToEnd(r.t.Context(), p, 0, func(found *record.Record) error {
				r.checkCanaries("after "+last.name+", topic "+name, string(found.Key)+string(found.Value))
				return nil
			})
			must(r.t, err)
		}
	}
}
