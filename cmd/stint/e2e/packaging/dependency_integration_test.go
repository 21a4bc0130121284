//go:build integration && unix && !race

package packaging

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// parentChart returns a chart "shop" that depends on stint under each of these names. It has a Service that
// is named after the release, and a named template of its own for each of stint's, without the prefix.
func parentChart(t *testing.T, aliases ...string) string {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(filepath.Join(dir, "charts/stint"), os.DirFS(chart))
	if err != nil {
		t.Fatal(err)
	}
	dependencies, values := "", "global: {fullnameOverride: all, image: other}\n"
	for _, alias := range aliases {
		dependencies += fmt.Sprintf("- {name: stint, version: '*', alias: %s}\n", alias)
		values += alias + ": {image: stint, existingSecret: mine}\n"
	}
	own := "apiVersion: v1\nkind: Service\nmetadata: {name: {{ .Release.Name }}}\nspec: {selector: { {{- include `labels` . -}} }}\n"
	for _, name := range namedTemplates(t) {
		own += fmt.Sprintf("{{- define %q }}app: shop{{ end }}\n", strings.TrimPrefix(name, "stint."))
	}
	err = os.Mkdir(filepath.Join(dir, "templates"), 0o755)
	if err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "Chart.yaml"), "apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies:\n"+dependencies)
	write(t, filepath.Join(dir, "values.yaml"), values)
	write(t, filepath.Join(dir, "templates/own.yaml"), own)
	return dir
}

func namedTemplates(t *testing.T) (names []string) {
	t.Helper()
	files, err := os.ReadDir(filepath.Join(chart, "templates"))
	if err != nil {
		t.Fatal(err)
	}
	define := regexp.MustCompile(`define "([^"]+)"`)
	for _, file := range files {
		for _, m := range define.FindAllStringSubmatch(read(t, "cmd/stint/package/helm/templates/"+file.Name()), -1) {
			names = append(names, m[1])
		}
	}
	return names
}

func renderRelease(t *testing.T, args ...string) map[string]object {
	t.Helper()
	out, err := upgradeRelease(t, nil, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return decode(t, out)
}

// everyObject returns the flag that makes the chart render all that it can. The prefix is a dependency's.
func everyObject(prefix string) string {
	const settings = "image=stint," + everyJob + ",shards=2,envoyRules.api.domain=api,networkPolicy.enabled=true,serviceMonitor=true,clusterPort=true,tls.existingSecret=tls"
	return "--set=" + prefix + strings.ReplaceAll(settings, ",", ","+prefix)
}

// Volumes are found by name, and a StatefulSet's selector cannot change.
func TestTheChartKeepsTheNamesAndSelectorsOf04(t *testing.T) {
	needHelm(t)
	objects := renderRelease(t, "shop", chart, everyObject(""), "--set=existingSecret=")
	got := regexp.MustCompile(`-[0-9a-f]{8}\b`).ReplaceAllString(strings.Join(slices.Sorted(maps.Keys(objects)), " "), "-HASH")
	const want = "ConfigMap/shop ConfigMap/shop-check-envoy-rules ConfigMap/shop-check-stint ConfigMap/shop-envoy-rules ConfigMap/shop-shard2 CronJob/shop-backup " +
		"Job/shop-bind-HASH Job/shop-check Job/shop-resize Job/shop-restore-HASH NetworkPolicy/shop PersistentVolumeClaim/shop-backup Pod/shop-test " +
		"PodDisruptionBudget/shop PodDisruptionBudget/shop-shard2 Secret/shop Service/shop Service/shop-nodes ServiceMonitor/shop StatefulSet/shop StatefulSet/shop-shard2"
	if got != want {
		t.Errorf("the objects are\n%s, want\n%s", got, want)
	}
	const selector = "map[matchLabels:map[app.kubernetes.io/instance:shop app.kubernetes.io/name:stint]]"
	for where, o := range map[string]object{
		"alone":           objects["StatefulSet/shop"],
		"as a dependency": renderRelease(t, "shop", parentChart(t, "stint"))["StatefulSet/shop"],
	} {
		if got := fmt.Sprint(o.Spec.Selector); got != selector {
			t.Errorf("%s, the selector is %s, want %s", where, got, selector)
		}
	}
}

// Each alias must render what a release of its name would, whatever the parent defines.
func TestTheChartIsItselfUnderAParent(t *testing.T) {
	needHelm(t)
	for _, name := range namedTemplates(t) {
		if !strings.HasPrefix(name, "stint.") {
			t.Errorf("a parent chart could replace the named template %q", name)
		}
	}
	parent := parentChart(t, "edge", "quotas")
	objects := renderRelease(t, "shop", parent, everyObject("edge."), everyObject("quotas."), "--set=edge.fullnameOverride=shop-edge,quotas.fullnameOverride=shop-quotas")
	for _, name := range []string{"shop-edge", "shop-quotas"} {
		for key, want := range renderRelease(t, name, chart, everyObject("")) {
			got := objects[key]
			delete(got.Metadata.Annotations, "stint/dependency")
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s is\n%+v, want\n%+v", key, got, want)
			}
			delete(objects, key)
		}
	}
	if len(objects) != 1 || fmt.Sprint(objects["Service/shop"].Spec.Selector) != "map[app:shop]" {
		t.Errorf("the other objects are %+v, want the parent's Service", objects)
	}

	out, err := upgradeRelease(t, nil, "shop", parent)
	wantOutcome(t, "two aliases with one name", out, err, "fullnameOverride: the dependencies edge and quotas", `"shop"`)
}

func TestTheChartsNamesFitKubernetes(t *testing.T) {
	needHelm(t)
	longest := strings.Repeat("n", 45)
	for _, o := range renderRelease(t, strings.Repeat("r", 53), chart, everyObject(""), "--set=fullnameOverride="+longest) {
		limit := map[string]int{"StatefulSet": 52, "CronJob": 52, "Job": 63, "Service": 63, "Pod": 63}[o.Kind]
		if name := o.Metadata.Name; !strings.HasPrefix(name, longest) || (limit > 0 && len(name) > limit) {
			t.Errorf("%s/%s has %d characters", o.Kind, name, len(name))
		}
	}
	out, err := template(t, "fullnameOverride=n"+longest)
	wantOutcome(t, "a longer name", fmt.Append(out, err), err, "at most 45")
	out, err = upgradeRelease(t, nil, "r"+longest, chart, everyObject(""))
	wantOutcome(t, "a long release with shards", out, err, "-shard2 would get no pods", "fullnameOverride")
}

func TestTheChartRefusesANameThatWouldLeaveItsVolumes(t *testing.T) {
	needHelm(t)
	out, err := upgrade(t, installWith(t, "shards=2"), "shards=2,fullnameOverride=limits")
	wantOutcome(t, "a new override", out, err, `installed as "stint"`, "empty volumes")
	out, err = upgrade(t, installWith(t, "fullnameOverride=limits"), "replicas=3")
	wantOutcome(t, "a forgotten override", out, err, `Set fullnameOverride to "limits"`)
	out, err = upgrade(t, install(t, "other", chart, "--set=image=stint,existingSecret=mine"), "replicas=3")
	wantOutcome(t, "beside another release", out, err)

	two := parentChart(t, "edge", "quotas")
	live := install(t, "shop", parentChart(t, "edge"), "--set=edge.fullnameOverride=a,edge.policies.api.x=1")
	for settings, refusal := range map[string][]string{
		"edge.fullnameOverride=a,edge.policies.api.x=1,quotas.fullnameOverride=b": nil,
		"edge.fullnameOverride=c,edge.policies.api.x=1,quotas.fullnameOverride=b": {`installed as "a", and as "c"`},
		"edge.fullnameOverride=a,quotas.fullnameOverride=b":                       {"--set-file edge.policies=FILE", "--set 'edge.confirmRemoval={policies}'"},
	} {
		out, err := upgradeRelease(t, live, "shop", two, "--set=quotas.confirmNew=b,"+settings)
		wantOutcome(t, settings, out, err, refusal...)
	}
}

func TestTheChartAsksWhetherAnAliasIsNewOrRenamed(t *testing.T) {
	needHelm(t)
	renamed, two := parentChart(t, "quotas"), parentChart(t, "edge", "quotas")
	live := install(t, "shop", parentChart(t, "edge"), "--set=edge.fullnameOverride=a")
	for settings, refusal := range map[string][]string{
		"quotas.fullnameOverride=a":                     nil,
		"quotas.replicas=3":                             {`installed as "a" (the dependency edge), and as "shop"`, "set quotas.fullnameOverride", "--set quotas.confirmNew=shop"},
		"quotas.fullnameOverride=c,quotas.confirmNew=b": {"--set quotas.confirmNew=c"},
	} {
		out, err := upgradeRelease(t, live, "shop", renamed, "--set="+settings)
		wantOutcome(t, settings, out, err, refusal...)
	}

	const names = "--set=edge.fullnameOverride=a,quotas.fullnameOverride=b"
	out, err := upgradeRelease(t, live, "shop", two, names)
	wantOutcome(t, "a second stint", out, err, "--set quotas.confirmNew=b")
	live = install(t, "shop", two, names)
	delete(live, liveSets+"b")
	out, err = upgradeRelease(t, live, "shop", two, names)
	wantOutcome(t, "two that are installed, one without its StatefulSet", out, err)
}

func TestTheChartKeepsItsNameAndSelectorUnderANewParent(t *testing.T) {
	needHelm(t)
	parent, live := parentChart(t, "stint"), install(t, "shop", chart, "--set=image=stint,existingSecret=mine")
	out, err := upgradeRelease(t, live, "shop", parent)
	wantOutcome(t, "in place", out, err)
	out, err = upgradeRelease(t, live, "shop", parent, "--set=stint.fullnameOverride=shop-stint")
	wantOutcome(t, "under a new name", out, err, `Set fullnameOverride to "shop"`)

	for path, text := range live {
		live[path] = strings.ReplaceAll(text, `"app.kubernetes.io/instance":"shop","app.kubernetes.io/name":"stint"`, `"app":"shop"`)
	}
	out, err = upgradeRelease(t, live, "shop", parent)
	wantOutcome(t, "with the parent's labels", out, err, `{"app":"shop"}`, "first upgrade to the chart and image of 0.9")
}
