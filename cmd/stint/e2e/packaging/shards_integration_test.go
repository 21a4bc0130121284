//go:build integration && unix && !race

package packaging

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestTheChartHasAStatefulSetForEachShard(t *testing.T) {
	needHelm(t)
	one, three := render(t, "existingSecret=mine,restore.enabled=true"), render(t, "existingSecret=mine,restore.enabled=true,shards=3")
	for name, o := range one {
		if !reflect.DeepEqual(o, three[name]) && !strings.HasPrefix(name, "PodDisruptionBudget") && name != "Job/stint-resize" {
			t.Errorf("shards change %s to %+v", name, three[name])
		}
	}
	if len(three) != len(one)+6 {
		t.Errorf("%d objects have become %d, want a StatefulSet, a ConfigMap and a budget more for each shard", len(one), len(three))
	}
	resize := three["Job/stint-resize"].pod()
	for i, name := range []string{"stint-shard2", "stint-shard3"} {
		set, files := three["StatefulSet/"+name], three["ConfigMap/"+name]
		c := set.pod().Spec.Containers[0]
		members := fmt.Sprintf("%[1]s-0.stint-nodes:7390\n%[1]s-1.stint-nodes:7390\n%[1]s-2.stint-nodes:7390\n", name)
		if files.Data["members"] != members || c.variable("STINT_MEMBERS") != "/etc/shard/members" || c.variable("STINT_AWAIT_SHARD") != "true" || c.variable("STINT_AWAIT_RESTORE") != "" {
			t.Errorf("%s has %v and %q", name, c.Env, files.Data)
		}
		if set.Metadata.Annotations["helm.sh/resource-policy"] != "keep" || files.Metadata.Annotations["helm.sh/resource-policy"] != "keep" {
			t.Errorf("a rollback deletes %s or its members file", name)
		}
		file := strings.TrimPrefix(name, "stint-")
		want := []string{"resize", "--members=/etc/pod/" + file, "--join=" + name + "-3.stint-nodes:7390"}
		if args := resize.Spec.Containers[i+1].Args; !slices.Equal(args, want) || resize.Metadata.Annotations["stint/"+file] != members {
			t.Errorf("%s is resized by %q with %q", name, args, resize.Metadata.Annotations)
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
	needHelm(t)
	for settings, want := range map[string]string{
		"clusterPort=true":                                        "STINT_CLUSTER_ADDR=0.0.0.0:6392",
		"clusterPort=true,tls.existingSecret=tls":                 "STINT_CLUSTER_ADDR=tls:0.0.0.0:6392",
		"options.cluster-addr=:7000,replicas=1,clusterPort=false": "STINT_CLUSTER_ADVERTISE=$(POD).stint-nodes.default.svc:7000",
	} {
		objects := render(t, "existingSecret=mine", settings)
		pod := objects["StatefulSet/stint"].Spec.Template.Spec.Containers[0]
		if name, value, _ := strings.Cut(want, "="); pod.variable(name) != value || pod.port("cluster") == "" || !slices.Contains(objects["Service/stint"].Spec.Ports, servicePort{Name: "cluster", Port: "6392", Target: "cluster"}) {
			t.Errorf("%s: %v, %v and %v, want %s", settings, pod.Env, pod.Ports, objects["Service/stint"].Spec.Ports, want)
		}
	}
}
