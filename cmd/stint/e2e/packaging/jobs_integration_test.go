//go:build integration && unix && !race

package packaging

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

const everyJob = "existingSecret=mine,backup.schedule=@daily,restore.enabled=true,restore.existingClaim=old"

// jobs returns the pods that run to their end, by component.
func jobs(objects map[string]object) map[string]podTemplate {
	all := map[string]podTemplate{}
	for _, o := range objects {
		if pod := o.pod(); o.Kind != "StatefulSet" && len(pod.Spec.Containers) > 0 {
			all[pod.Metadata.Labels["app.kubernetes.io/component"]] = pod
		}
	}
	return all
}

func TestTheChartsJobsAreScheduledLikeServersButAreNone(t *testing.T) {
	needHelm(t)
	objects := render(t, everyJob, "networkPolicy.enabled=true,networkPolicy.from[0].podSelector.matchLabels.app=shop,service.type=LoadBalancer",
		"nodeSelector.pool=a,affinity.nodeAffinity.x=1,affinity.podAntiAffinity.x=1,podLabels.team=a")
	all, rules := jobs(objects), objects["NetworkPolicy/stint"].Spec.Ingress
	if got := fmt.Sprint(slices.Sorted(maps.Keys(all))); got != "[backup bind check resize restore test]" {
		t.Fatalf("the Jobs are %s", got)
	}
	admitted := func(pod podTemplate) bool {
		return slices.ContainsFunc(rules[0].From, func(peer map[string]map[string]map[string]string) bool {
			for name, value := range peer["podSelector"]["matchLabels"] {
				if pod.Metadata.Labels[name] != value {
					return false
				}
			}
			return true
		})
	}
	for name, pod := range all {
		for _, selector := range []string{"Service/stint", "Service/stint-nodes", "StatefulSet/stint", "PodDisruptionBudget/stint"} {
			if selects(objects[selector], pod.Metadata.Labels) {
				t.Errorf("%s selects the pod of %s", selector, name)
			}
		}
		if pod.Spec.NodeSelector["pool"] != "a" || len(pod.Spec.Affinity) != 1 || pod.Spec.Affinity["nodeAffinity"] == nil || !admitted(pod) {
			t.Errorf("%s has %v and %v; the NetworkPolicy admits it: %v", name, pod.Spec.NodeSelector, pod.Spec.Affinity, admitted(pod))
		}
	}
	if server := objects["StatefulSet/stint"].pod(); server.Spec.NodeSelector["pool"] != "a" || len(server.Spec.Affinity) != 2 || server.Metadata.Labels["team"] != "a" || !admitted(server) {
		t.Errorf("the servers have %+v", server)
	}
	if got := fmt.Sprint(rules[1:]); admitted(podTemplate{}) || !strings.Contains(got, "app:shop") || !strings.Contains(got, "6390") || strings.Contains(got, "7390") {
		t.Errorf("the NetworkPolicy has %v", rules)
	}
	if service := objects["Service/stint"].Spec; service.Type != "LoadBalancer" || len(service.Ports) != 3 || objects["Service/stint-nodes"].Spec.Type != "" {
		t.Errorf("the Service is a %s with %v, or that of the nodes is exposed", service.Type, service.Ports)
	}
}

func TestTheChartsJobsHaveThePasswordAndCertificates(t *testing.T) {
	needHelm(t)
	for settings, want := range map[string]string{
		"users.existingSecret=users":             "--password-file=/etc/secret/password",
		"tls.existingSecret=tls":                 "--password-file=/etc/secret/password --sni=stint.default.svc --cacert=/etc/tls/tls.crt",
		"tls.existingSecret=tls,tls.mutual=true": "--cacert=/etc/tls/ca.crt --cert=/etc/tls/tls.crt --key=/etc/tls/tls.key",
		"options.requirepass=a-long-password":    "--password-file=/etc/pod/password",
	} {
		all := jobs(render(t, everyJob, settings))
		for _, name := range []string{"backup", "restore", "test"} {
			args, password := strings.Join(all[name].Spec.Containers[0].Args, " "), all[name].Metadata.Annotations["stint/password"]
			if !strings.Contains(args, want) || strings.Contains(args, "=tls:") != strings.Contains(want, "cacert") || (password == "a-long-password") != strings.Contains(want, "/etc/pod") {
				t.Errorf("%s: %s runs %s with the password %q, want %s", settings, name, args, password, want)
			}
		}
	}
}

// Kubernetes refuses a change to the pod of a Job.
func TestTheChartRenamesAJobThatChanges(t *testing.T) {
	needHelm(t)
	before, after := render(t, everyJob), render(t, everyJob, "restore.file=monday.backup,replicas=5")
	var gone []string
	for name := range before {
		if _, ok := after[name]; !ok {
			gone = append(gone, name)
		}
	}
	if args := jobs(after)["restore"].Spec.Containers[0].Args; len(gone) != 1 || !strings.HasPrefix(gone[0], "Job/stint-restore-") || args[1] != "/backup/monday.backup" {
		t.Errorf("%q are replaced, and the restore runs %q", gone, args)
	}
}
