//go:build integration && unix && !race

package packaging

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
)

func TestTheChartsSecurityContextsCanBeSet(t *testing.T) {
	needHelm(t)
	const (
		hardened   = "runAsNonRoot:true seccompProfile:map[type:RuntimeDefault]"
		defaultPod = "map[fsGroup:65532 runAsGroup:65532 runAsNonRoot:true runAsUser:65532 seccompProfile:map[type:RuntimeDefault]]"
		container  = "map[allowPrivilegeEscalation:false capabilities:map[drop:[ALL]] readOnlyRootFilesystem:true]"
	)
	nulls := filepath.Join(t.TempDir(), "openshift.yaml")
	write(t, nulls, "podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}\n")
	parent := parentChart(t, "stint")
	write(t, filepath.Join(parent, "openshift.yaml"), "stint: {podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}}\n")
	blank := parentChart(t, "stint")
	write(t, filepath.Join(blank, "values.yaml"), `stint: {image: stint, existingSecret: mine, podSecurityContext: {runAsUser: "", runAsGroup: "", fsGroup: ""}}`)
	for _, tc := range []struct {
		name           string
		objects        map[string]object
		pod, container string
	}{
		{"the defaults", render(t, everyJob), defaultPod, container},
		{"values of 0.4", render(t, everyJob, reusedFrom04), defaultPod, container},
		{"nulls", render(t, everyJob, "--values="+nulls), "map[" + hardened + "]", container},
		{"nulls beside other nulls", render(t, everyJob, "--values="+nulls, "jobs.resources=null,runtimeClassName=null"), "map[" + hardened + "]", container},
		{"empty fields in a parent's values.yaml", renderRelease(t, "stint", blank), "map[" + hardened + "]", container},
		{"nulls for a dependency", renderRelease(t, "stint", parent, "--values="+filepath.Join(parent, "openshift.yaml")), "map[" + hardened + "]", container},
		{
			"text",
			render(t, everyJob, "--set-string=podSecurityContext.runAsUser=,podSecurityContext.runAsGroup=,podSecurityContext.fsGroup=1000680000,securityContext.readOnlyRootFilesystem=false"),
			"map[fsGroup:1000680000 " + hardened + "]", "map[allowPrivilegeEscalation:false capabilities:map[drop:[ALL]] readOnlyRootFilesystem:false]",
		},
	} {
		all := jobs(tc.objects)
		all["server"] = tc.objects["StatefulSet/stint"].pod()
		for name, pod := range all {
			_, isText := pod.Spec.Security["fsGroup"].(string)
			if got := fmt.Sprint(pod.Spec.Security); got != tc.pod || isText {
				t.Errorf("%s: the pod of %s has %#v, want %s", tc.name, name, pod.Spec.Security, tc.pod)
			}
			for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
				_, isBool := c.Security["readOnlyRootFilesystem"].(bool)
				if got := fmt.Sprint(c.Security); got != tc.container || !isBool {
					t.Errorf("%s: a container of %s has %#v, want %s", tc.name, name, c.Security, tc.container)
				}
			}
		}
	}
}

func TestTheChartsJobsTakeWhatAdmissionRulesAskFor(t *testing.T) {
	needHelm(t)
	objects := render(t, everyJob, `runtimeClassName=gvisor,jobs.podLabels.team=7,jobs.podLabels.app\.kubernetes\.io/name=stint,jobs.podAnnotations.owner=edge`,
		"jobs.resources.requests.memory=128Mi,jobs.resources.limits.memory=256Mi")
	all := jobs(objects)
	if len(all) != 6 {
		t.Fatalf("the Jobs are %v", all)
	}
	for name, pod := range all {
		got := fmt.Sprintln(pod.Spec.RuntimeClass, pod.Metadata.Labels["team"], pod.Metadata.Annotations["owner"], pod.Spec.Containers[0].Resources)
		if want := "gvisor 7 edge {map[memory:128Mi] map[memory:256Mi]}\n"; got != want || selects(objects["Service/stint"], pod.Metadata.Labels) {
			t.Errorf("%s has %q and the labels %v, want %q and no server's labels", name, got, pod.Metadata.Labels, want)
		}
	}
	if server := objects["StatefulSet/stint"].pod(); server.Spec.RuntimeClass != "gvisor" || server.Metadata.Labels["team"] != "" {
		t.Errorf("the servers have %+v", server)
	}
}
