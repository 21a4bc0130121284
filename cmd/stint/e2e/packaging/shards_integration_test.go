//go:build integration && unix && !race

package packaging

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestTheChartHasAStatefulSetForEachShard(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	one, three := render(t, "existingSecret=mine"), render(t, "existingSecret=mine,shards=3")
	for name, o := range one {
		if !reflect.DeepEqual(o, three[name]) && !strings.HasPrefix(name, "PodDisruptionBudget") {
			t.Errorf("shards change %s to %+v", name, three[name])
		}
	}
	if len(three) != len(one)+4 {
		t.Errorf("%d objects have become %d, want a StatefulSet and a budget more for each shard", len(one), len(three))
	}
	for _, name := range []string{"stint-shard2", "stint-shard3"} {
		set := three["StatefulSet/"+name]
		args := set.Spec.Template.Spec.Containers[0].Args
		join := fmt.Sprintf("--join=%[1]s-0.stint-nodes:7390,%[1]s-1.stint-nodes:7390,%[1]s-2.stint-nodes:7390", name)
		if !slices.Contains(args, join) || !slices.Contains(args, "--await-shard=true") || set.Metadata.Annotations["helm.sh/resource-policy"] != "keep" {
			t.Errorf("%s has %q and %v", name, args, set.Metadata.Annotations)
		}
	}
	// Kubernetes evicts no pod that two budgets select.
	for _, budget := range []string{"stint", "stint-shard2", "stint-shard3"} {
		for _, set := range []string{"stint", "stint-shard2", "stint-shard3"} {
			labels := three["StatefulSet/"+set].Spec.Template.Metadata.Labels
			if got := selects(three["PodDisruptionBudget/"+budget], labels); got != (budget == set) {
				t.Errorf("the budget %s selects the pods of %s: %v", budget, set, got)
			}
			if !selects(three["Service/stint"], labels) || !selects(three["Service/stint-nodes"], labels) {
				t.Errorf("a Service lacks the pods of %s", set)
			}
		}
	}
}

// selects applies the selector of an object, as far as the chart uses them.
func selects(o object, labels map[string]string) bool {
	want := o.Spec.Selector
	if o.Kind != "Service" {
		want = o.Spec.Selector["matchLabels"].(map[string]any)
	}
	for name, value := range want {
		if labels[name] != value {
			return false
		}
	}
	expressions, _ := o.Spec.Selector["matchExpressions"].([]any)
	return !slices.ContainsFunc(expressions, func(e any) bool {
		rule := e.(map[string]any)
		return rule["operator"] != "DoesNotExist" || labels[rule["key"].(string)] != ""
	})
}

func TestTheChartsClusterPortHasTheTLSOfTheRedisPort(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	for settings, want := range map[string]string{
		"clusterPort=true":                                        "--cluster-addr=0.0.0.0:6392",
		"clusterPort=true,tls.existingSecret=tls":                 "--cluster-addr=tls:0.0.0.0:6392",
		"options.cluster-addr=:7000,replicas=1,clusterPort=false": "--cluster-advertise=$(POD).stint-nodes.default.svc:7000",
	} {
		objects := render(t, "existingSecret=mine", "--namespace=default", settings)
		pod := objects["StatefulSet/stint"].Spec.Template.Spec.Containers[0]
		if !slices.Contains(pod.Args, want) || pod.port("cluster") == "" || !slices.Contains(objects["Service/stint"].Spec.Ports, servicePort{Name: "cluster", Port: "6392", Target: "cluster"}) {
			t.Errorf("%s: %q, %v and %v, want %s", settings, pod.Args, pod.Ports, objects["Service/stint"].Spec.Ports, want)
		}
	}
}

// TestTheChartDoesNotDropAShard gives Helm an API server that has the StatefulSet of a second shard and nothing else.
func TestTheChartDoesNotDropAShard(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	replies := map[string]string{
		"/version":        `{"major":"1","minor":"34","gitVersion":"v1.34.0"}`,
		"/api":            `{"kind":"APIVersions","versions":["v1"]}`,
		"/api/v1":         `{"groupVersion":"v1","resources":[{"name":"services","namespaced":true,"kind":"Service"},{"name":"configmaps","namespaced":true,"kind":"ConfigMap"}]}`,
		"/apis/policy/v1": `{"groupVersion":"policy/v1","resources":[{"name":"poddisruptionbudgets","namespaced":true,"kind":"PodDisruptionBudget"}]}`,
		"/apis":           `{"kind":"APIGroupList","groups":[{"name":"apps","versions":[{"groupVersion":"apps/v1","version":"v1"}]},{"name":"policy","versions":[{"groupVersion":"policy/v1","version":"v1"}]}]}`,
		"/apis/apps/v1":   `{"kind":"APIResourceList","groupVersion":"apps/v1","resources":[{"name":"statefulsets","namespaced":true,"kind":"StatefulSet"}]}`,
		"/apis/apps/v1/namespaces/default/statefulsets/stint-shard2": `{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":"stint-shard2"}}`,
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if replies[r.URL.Path] == "" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, replies[r.URL.Path])
	}))
	defer api.Close()
	dir := t.TempDir()
	config := `{"clusters":[{"name":"c","cluster":{"server":"` + api.URL + `"}}],"contexts":[{"name":"c","context":{"cluster":"c"}}],"current-context":"c"}`
	if err := os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	for shards, want := range map[string]string{"1": "stint shards remove", "2": "kind: StatefulSet"} {
		cmd := exec.CommandContext(t.Context(), "helm", "template", "stint", chart, "--dry-run=server", "--disable-openapi-validation", "--is-upgrade", "--set", "image=stint,existingSecret=mine,shards="+shards)
		cmd.Env = []string{"HOME=" + dir, "KUBECONFIG=" + filepath.Join(dir, "config")}
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) || (err == nil) != (shards == "2") {
			t.Errorf("shards=%s: %v, want %q in\n%s", shards, err, want, out)
		}
	}
}
