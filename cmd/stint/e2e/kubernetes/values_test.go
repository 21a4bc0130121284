//go:build kubernetes

package kubernetes

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// objects returns the content of all that the chart makes, without hooks and Helm's own records.
func (r *release) objects() map[string]string {
	r.t.Helper()
	var list struct{ Items []object }
	r.get(&list, "statefulsets,configmaps,secrets,services,poddisruptionbudgets,networkpolicies,cronjobs,persistentvolumeclaims", "-l", r.selector())
	objects := map[string]string{}
	for _, o := range list.Items {
		if o.Metadata.Annotations["helm.sh/hook"] == "" {
			objects[o.Kind+"/"+o.Metadata.Name] = o.Metadata.UID + string(o.Spec) + string(o.Data)
		}
	}
	return objects
}

// wantRefused wants a command of Helm to fail without changing an object, and the user to find the culprit named.
func (r *release) wantRefused(culprit string, command func() (string, error)) {
	r.t.Helper()
	before := r.objects()
	_, err := command()
	if err == nil {
		r.t.Fatalf("Helm has accepted %s", culprit)
	}
	_, message, _ := strings.Cut(err.Error(), "\n") // without the command line
	if !strings.Contains(message, culprit) {
		if log, logErr := r.tryKubectl("logs", "job/"+r.name+"-check"); !strings.Contains(log, culprit) {
			r.t.Errorf("neither Helm nor the log of its check names %s.\nHelm: %s\nThe log (%v): %s", culprit, message, logErr, log)
		}
	}
	if after := r.objects(); !maps.Equal(before, after) {
		maps.DeleteFunc(after, func(name, content string) bool { return before[name] == content })
		r.t.Errorf("the failed command has changed the objects; new or different are %v", slices.Sorted(maps.Keys(after)))
	}
}

// mistakes returns arguments of Helm, by the word that the refusal must have.
func (r *release) mistakes() map[string][]string {
	return map[string][]string{
		"max-memroy":  set("options.max-memroy=512MiB"),
		"tokn-bucket": r.setFile("policies", "policies:\n  api:\n    tokn-bucket: {capacity: 20, rate: 100/m}\n"),
		"nodeSelecor": set("nodeSelecor.disk=ssd"),
	}
}

func TestMistakesFailAnInstall(t *testing.T) {
	t.Parallel()
	r := newNamespace(t).release("stint", 3)
	for culprit, args := range r.mistakes() {
		r.wantRefused(culprit, func() (string, error) { return r.tryInstall(*chart, args...) })
		r.helm("uninstall", r.name, "--ignore-not-found")
	}
}

func TestValues(t *testing.T) {
	t.Parallel()
	r := start(t, "limits", 3, failOpen)

	r.step("Alerts", func(t *testing.T) { r.wantStintDownToMatch() })

	r.step("MistakesFailAnUpgrade", func(t *testing.T) {
		before := r.pods()
		r.underLoad(flawless, func() {
			for culprit, args := range r.mistakes() {
				r.wantRefused(culprit, func() (string, error) { return r.tryUpgrade(args...) })
			}
		})
		r.wantUndisturbed(before)
	})

	r.step("ForgottenFlag", func(t *testing.T) {
		forgetful := slices.Concat([]string{"upgrade", r.name, *chart}, set("image="+r.image, failOpen))
		r.wantRefused("--set-file policies=FILE", func() (string, error) { return r.tryHelm(forgetful...) })
		r.helm(append(forgetful, "--dry-run=server", "--set", "confirmRemoval={policies}")...)
		r.wantRefused("empty volumes", func() (string, error) { return r.tryUpgrade(set("fullnameOverride=other")...) })
	})

	// Helm keeps a refused revision, and a plain rollback goes to the one before the last, whatever became of it.
	r.step("NoRollbackToARefusedRevision", func(t *testing.T) {
		r.wantRefused("tokn-bucket", func() (string, error) { return r.tryUpgrade(r.mistakes()["tokn-bucket"]...) })
		r.upgrade("replicas=3")
		good := r.revision()
		r.wantRefused("tokn-bucket", func() (string, error) { return r.tryHelm("rollback", r.name) })
		r.helm("rollback", r.name, good)
	})

	r.step("Scheduling", func(t *testing.T) {
		r.underLoad(planned, func() {
			r.must(r.tryUpgrade(
				"--set-json", `nodeSelector={"kubernetes.io/os": "linux"}`,
				"--set-json", `tolerations=[{"key": "dedicated", "operator": "Exists"}]`,
				"--set-json", `affinity={"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 7, "preference": {"matchExpressions": [{"key": "disk", "operator": "Exists"}]}}]}}`,
				"--set-json", `topologySpreadConstraints=[{"maxSkew": 2, "topologyKey": "rack", "whenUnsatisfiable": "ScheduleAnyway"}]`,
				"--set", "podLabels.team=edge,podAnnotations.owner=edge,imagePullPolicy=Never",
				"--set", "service.type=NodePort,service.annotations.owner=edge,networkPolicy.enabled=true",
				"--set-json", `networkPolicy.from=[{"podSelector": {}}]`))
			r.awaitSettled()
		})
		for _, field := range []struct{ object, path, want string }{
			{"pod/limits-0", `.spec.nodeSelector.kubernetes\.io/os`, "linux"},
			{"pod/limits-0", `.spec.tolerations[?(@.key=="dedicated")].operator`, "Exists"},
			{"pod/limits-0", ".spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight", "7"},
			{"pod/limits-0", `.spec.topologySpreadConstraints[?(@.topologyKey=="rack")].maxSkew`, "2"},
			{"pod/limits-0", ".metadata.labels.team", "edge"},
			{"pod/limits-0", ".metadata.annotations.owner", "edge"},
			{"pod/limits-0", ".spec.containers[0].imagePullPolicy", "Never"},
			{"service/limits", ".spec.type", "NodePort"},
			{"service/limits", ".metadata.annotations.owner", "edge"},
			{"networkpolicy/limits", `.spec.podSelector.matchLabels.app\.kubernetes\.io/instance`, "limits"},
		} {
			if got := r.kubectl("get", field.object, "-o", fmt.Sprintf("jsonpath={%s}", field.path)); got != field.want {
				t.Errorf("%s has %s = %q, want %q", field.object, field.path, got, field.want)
			}
		}
	})

	// A class belongs to no namespace, and pods that have one could preempt the cluster's other pods.
	r.step("PriorityClass", func(t *testing.T) {
		out := r.must(r.tryUpgrade("--dry-run=server", "--no-hooks", "--set", "priorityClassName=limiters"))
		_, statefulSet, _ := strings.Cut(out, "kind: StatefulSet")
		statefulSet, _, _ = strings.Cut(statefulSet, "\n---")
		if !regexp.MustCompile(`priorityClassName: "?limiters`).MatchString(statefulSet) {
			t.Errorf("the StatefulSet lacks the class:%s", statefulSet)
		}
	})

	r.step("HelmTest", func(t *testing.T) {
		r.underLoad(flawless, func() {
			if out := r.helm("test", r.name); !strings.Contains(out, "limits-test") {
				t.Errorf("Helm has run no test:\n%s", out)
			}
		})
	})

	// Without the hook the mistake reaches one pod. The others must be able to restart as they were.
	r.step("OptionsBelongToTheRevision", func(t *testing.T) {
		sound := r.revision()
		r.underLoad(planned, func() {
			r.must(r.tryUpgrade("--no-hooks", "--set", "options.max-memroy=512MiB"))
			r.awaitPods("crash", crashing, 2)
			sources := []string{"pod/limits-0"}
			for _, volume := range r.pods()["limits-0"].Spec.Volumes {
				if volume.ConfigMap != nil {
					sources = append(sources, "configmap/"+volume.ConfigMap.Name)
				}
			}
			for _, source := range sources {
				if strings.Contains(strings.ToLower(r.kubectl("get", source, "-o", "yaml")), "memroy") {
					t.Errorf("limits-0 would restart with the new revision's option, from %s", source)
				}
			}
			r.helm("rollback", r.name, sound)
			r.awaitSettled()
		})
	})
}
