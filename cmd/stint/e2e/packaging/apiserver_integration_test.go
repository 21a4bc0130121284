//go:build integration && unix && !race

package packaging

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// resources are those that the chart renders or looks up, by API version and kind.
var resources = map[string]map[string]string{
	"v1":                   {"Service": "services", "ConfigMap": "configmaps", "Secret": "secrets", "Pod": "pods", "PersistentVolumeClaim": "persistentvolumeclaims"},
	"apps/v1":              {"StatefulSet": "statefulsets"},
	"batch/v1":             {"Job": "jobs", "CronJob": "cronjobs"},
	"policy/v1":            {"PodDisruptionBudget": "poddisruptionbudgets"},
	"networking.k8s.io/v1": {"NetworkPolicy": "networkpolicies"},
}

func apiPath(version string) string {
	if version == "v1" {
		return "/api/v1"
	}
	return "/apis/" + version
}

// discovery returns the replies by which an API server lists its resources, by path.
func discovery() map[string]string {
	replies := map[string]string{
		"/version": `{"major":"1","minor":"34","gitVersion":"v1.34.0"}`,
		"/api":     `{"kind":"APIVersions","versions":["v1"]}`,
	}
	var groups []string
	for version, kinds := range resources {
		var list []string
		for kind, name := range kinds {
			list = append(list, fmt.Sprintf(`{"name":%q,"namespaced":true,"kind":%q}`, name, kind))
		}
		replies[apiPath(version)] = fmt.Sprintf(`{"kind":"APIResourceList","groupVersion":%q,"resources":[%s]}`, version, strings.Join(list, ","))
		if version != "v1" {
			groups = append(groups, fmt.Sprintf(`{"name":%q,"versions":[{"groupVersion":%q,"version":"v1"}]}`, path.Dir(version), version))
		}
	}
	replies["/apis"] = `{"kind":"APIGroupList","groups":[` + strings.Join(groups, ",") + `]}`
	return replies
}

// install returns what an API server would have after "helm install" with these arguments, by path.
func install(t *testing.T, release string, args ...string) map[string]string {
	t.Helper()
	rendered, err := upgradeRelease(t, nil, append([]string{release, "--no-hooks"}, args...)...)
	if err != nil {
		t.Fatalf("%v\n%s", err, rendered)
	}
	return liveObjects(t, release, rendered)
}

// liveObjects returns the objects of a manifest as Helm would have created them, by path.
func liveObjects(t *testing.T, release string, manifest []byte) map[string]string {
	t.Helper()
	live := map[string]string{}
	var sets []string
	for d := yaml.NewDecoder(bytes.NewReader(manifest)); ; {
		var o map[string]any
		err := d.Decode(&o)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("%v\n%s", err, manifest)
		}
		meta := o["metadata"].(map[string]any)
		if meta["annotations"] == nil {
			meta["annotations"] = map[string]any{}
		}
		if meta["labels"] == nil {
			meta["labels"] = map[string]any{}
		}
		meta["labels"].(map[string]any)["app.kubernetes.io/managed-by"] = "Helm"
		meta["annotations"].(map[string]any)["meta.helm.sh/release-name"] = release
		text, err := json.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		version, kind := o["apiVersion"].(string), o["kind"].(string)
		live[path.Join(apiPath(version), "namespaces/default", resources[version][kind], meta["name"].(string))] = string(text)
		if kind == "StatefulSet" {
			sets = append(sets, string(text))
		}
	}
	live[path.Clean(liveSets)] = `{"apiVersion":"apps/v1","kind":"StatefulSetList","items":[` + strings.Join(sets, ",") + `]}`
	return live
}

// wantOutcome wants Helm to have failed with all of these texts, or to have succeeded if there are none.
func wantOutcome(t *testing.T, what string, out []byte, err error, refusal ...string) {
	t.Helper()
	if (err != nil) != (len(refusal) > 0) {
		t.Errorf("%s: %v, want the refusal %q\n%.2000s", what, err, refusal, out)
		return
	}
	for _, text := range refusal {
		if !bytes.Contains(out, []byte(text)) {
			t.Errorf("%s: want %q in\n%s", what, text, out)
		}
	}
}
