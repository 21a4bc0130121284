//go:build kubernetes

package kubernetes

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

const envoyRules = `domain: test
descriptors:
- {key: counted, policy: counted}
- {key: spent, policy: spent}
`

// fromSidecarPage returns the groups of a pattern in docs/guides/hot-keys.md.
func fromSidecarPage(t *testing.T, pattern string) []string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "docs/guides/hot-keys.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(pattern).FindStringSubmatch(string(page))
	if found == nil {
		t.Fatalf("docs/guides/hot-keys.md has nothing like %s", pattern)
	}
	return found[1:]
}

// awaitPodNames waits until the client can resolve the names that Sentinel gives out. If a node has looked for a peer
// before that pod had an address, the cluster's DNS denies the name for 30 s.
func (r *release) awaitPodNames(via route) {
	r.t.Helper()
	for ordinal := range r.replicas {
		host := fmt.Sprintf("%s.%s-nodes.%s.svc", r.podName(ordinal), r.name, r.namespace.name)
		r.await("the name "+host, time.Minute, func() error {
			_, err := run(nil, via.command("resolve", host)...)
			return err
		})
	}
}

func TestClients(t *testing.T) {
	t.Parallel()
	r := newNamespace(t).release("stint", 3)
	user := fromSidecarPage(t, `(?m)^(user sidecar on >(\S+) .*)$`)
	r.kubectl("create", "secret", "generic", "users", "--from-literal=users.acl="+user[0]+"\n", "--from-literal=password="+user[1])
	r.must(r.tryInstall(*chart, slices.Concat(set(failOpen, "users.existingSecret=users"), r.setFile("envoyRules.test", envoyRules))...))
	r.awaitSettled()
	changeLeader := func() {
		r.lead(1)
		r.lead(2)
	}

	r.step("SentinelFromAnotherNamespace", func(t *testing.T) {
		via := r.routeFrom(newNamespace(t))
		via.protocol = "sentinel"
		r.awaitPodNames(via)
		r.underLoadVia(via, planned, changeLeader)
	})

	r.step("Sidecar", func(t *testing.T) {
		snippet := fromSidecarPage(t, "(?s)## Kubernetes\n.*?```yaml\n(.*?)```")[0]
		var spec map[string]any
		r.must("", yaml.Unmarshal([]byte(strings.ReplaceAll(snippet, "registry.example.com/stint:1", r.image)), &spec))
		spec["volumes"] = []any{map[string]any{"name": "stint-password", "secret": map[string]any{"secretName": "users"}}}
		r.startClient("application", spec, nil)
		r.underLoadVia(route{from: r.namespace, pod: "application", protocol: "redis", addr: "127.0.0.1:6390"}, flawless, changeLeader)
		r.kubectl("delete", "pod", "application")
		r.wantCounts()
	})

	r.step("Envoy", func(t *testing.T) {
		via := r.routeFrom(r.namespace)
		via.protocol, via.addr, via.secret = "envoy", "stint:6382", r.secret(r.name, "http-token")
		// The rules count under keys of their own.
		gateway := r.release(r.name, r.replicas)
		gateway.underLoadVia(via, flawless, changeLeader)
	})

	r.step("SecondShard", func(t *testing.T) {
		r.underLoad(planned, func() {
			r.must(r.tryUpgrade(set("shards=2")...))
			r.kubectl("rollout", "status", "statefulset/stint", "--timeout", patience.String())
			r.await("the shard to be added", patience, func() error {
				_, err := r.tryStint(0, "shards", "add", "stint-shard2-0.stint-nodes:6390")
				return err
			})
			r.stint(0, "shards", "rebalance")
			r.awaitSettled()
		})
		list := r.stint(0, "shards", "list")
		if even := regexp.MustCompile(`(?m)^[12] +up +8192 +[1-9]`).FindAllString(list, -1); len(even) != 2 {
			t.Errorf("want two shards with half of the slots and some keys each:\n%s", list)
		}
	})
}
