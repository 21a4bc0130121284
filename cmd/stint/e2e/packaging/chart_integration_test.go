//go:build integration && unix && !race

package packaging

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const chart = root + "/cmd/stint/package/helm"

// object is what the tests read of an object of Kubernetes.
type object struct {
	Kind     string
	Metadata struct {
		Name        string
		Annotations map[string]string
	}
	Data map[string]string
	Spec struct {
		Replicas int
		Selector map[string]any
		Ports    []servicePort
		Template struct {
			Metadata struct{ Labels, Annotations map[string]string }
			Spec     struct {
				Grace      int `yaml:"terminationGracePeriodSeconds"`
				Containers []containerSpec
			}
		}
	}
}

type servicePort struct {
	Name, Port string
	Target     string `yaml:"targetPort"`
	Protocol   string `yaml:"appProtocol"`
}

type containerSpec struct {
	Args  []string
	Env   []struct{ Name, Value string }
	Ports []struct {
		Name   string
		Number string `yaml:"containerPort"`
	}
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

func (c containerSpec) port(name string) string {
	for _, p := range c.Ports {
		if p.Name == name {
			return p.Number
		}
	}
	return ""
}

type probe struct {
	HTTP struct{ Scheme, Port, Path string } `yaml:"httpGet"`
}

func hasHelm(t *testing.T) bool {
	_, err := exec.LookPath("helm")
	if err != nil {
		t.Log("there is no helm here: not tried")
	}
	return err == nil
}

// template runs helm. Unless the settings name a Secret, it takes most of its time to make keys.
func template(t *testing.T, settings ...string) ([]byte, error) {
	args := []string{"template", "stint", chart, "--set", "image=stint"}
	for _, s := range settings {
		if strings.HasPrefix(s, "--") {
			args = append(args, s)
		} else {
			args = append(args, "--set", s)
		}
	}
	var problems bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "helm", args...)
	cmd.Stderr = &problems
	rendered, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w\n%s", cmd, err, &problems)
	}
	return rendered, err
}

// render returns the chart's objects by Kind/name.
func render(t *testing.T, settings ...string) map[string]object {
	t.Helper()
	rendered, err := template(t, settings...)
	if err != nil {
		t.Fatal(err)
	}
	objects := map[string]object{}
	for d := yaml.NewDecoder(bytes.NewReader(rendered)); ; {
		var o object
		if err := d.Decode(&o); errors.Is(err, io.EOF) {
			return objects
		} else if err != nil {
			t.Fatalf("%v\n%s", err, rendered)
		}
		objects[o.Kind+"/"+o.Metadata.Name] = o
	}
}

func statefulSet(t *testing.T, settings ...string) object {
	t.Helper()
	return render(t, append(settings, "existingSecret=mine")...)["StatefulSet/stint"]
}

func TestTheChartsProbesAndGracePeriodFollowTheOptions(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	for _, tc := range []struct {
		settings, scheme, startup string
		grace                     int
	}{
		{"options.fail=closed", "HTTP", "/healthz", 20},
		{"options.fail=Open,options.shutdown-delay=1m30s,tls.existingSecret=tls", "HTTPS", "/readyz", 105},
		{"options.fail=local,options.shutdown-delay=30,tls.existingSecret=tls,tls.ports={grpc}", "HTTP", "/readyz", 45},
	} {
		pod := statefulSet(t, tc.settings).Spec.Template.Spec
		c := pod.Containers[0]
		got := fmt.Sprint(c.Startup.HTTP, c.Liveness.HTTP, c.Readiness.HTTP, pod.Grace)
		want := fmt.Sprintf("{%s metrics %s} {%[1]s metrics /healthz} {%[1]s metrics /readyz?serving} %[3]d", tc.scheme, tc.startup, tc.grace)
		if got != want {
			t.Errorf("%s:\n got %s\nwant %s", tc.settings, got, want)
		}
	}
}

func TestOnlyFilesThatDoNotReloadRestartThePods(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	const before, after = "policies.a.x=1,rules[0].name=a,envoyRules.a.domain=a", "policies.b.x=1,rules[0].name=b,envoyRules.b.domain=b"
	for _, tc := range []struct {
		before, after string
		restarts      bool
	}{
		{before, after, false},
		{before + ",options.watch=false", after + ",options.watch=false", true},
		{before, before + ",options.max-memory=1GiB", true},
	} {
		if same := reflect.DeepEqual(statefulSet(t, tc.before), statefulSet(t, tc.after)); same == tc.restarts {
			t.Errorf("from %s to %s: the pods stay: %v", tc.before, tc.after, same)
		}
	}
}

// "helm upgrade --reuse-values" gives the templates none of the values that the installed chart has not had.
func TestTheValuesOfTheFirstChartAreEnough(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	first, now := statefulSet(t, "rules=null,envoyRules=null,httpToken=null,users=null,tls=null,shards=null,clusterPort=null"), statefulSet(t)
	if !reflect.DeepEqual(first, now) || !slices.Contains(now.Spec.Template.Spec.Containers[0].Args, "--http-token-file=/etc/secret/http-token") {
		t.Errorf("with the first values: %+v\nwith today's: %+v", first, now)
	}
}

func TestTheChartRefusesValuesThatCannotWork(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	for setting, want := range map[string]string{
		"tls.mutual=true":                       "tls.existingSecret",
		"tls.existingSecret=tls,tls.ports={ui}": `"ui" is not one of`,
		"options.admin-addr=127.0.0.1:6381":     `options.admin-addr: "127.0.0.1:6381" cannot be reached`,
		"options.shutdown-delay=long":           `"long" is not a duration`,

		"shards=0":                     `"0" is not a number from 1`,
		"shards=2,replicas=1":          "3 or 5 replicas",
		"shards=2,options.join=a:7390": "each shard needs its own list",
		"tls.existingSecret=tls,options.cluster-addr=:7000": `options.cluster-addr: ":7000" has no TLS`,

		"tls.existingSecret=tls,options.addr=0.0.0.0:7000":            `options.addr: "0.0.0.0:7000" has no TLS`,
		"tls.existingSecret=tls,options.http-addr=:7000":              `options.http-addr: ":7000" has no TLS`,
		"tls.existingSecret=tls,options.grpc-addr=[::]:7000":          `options.grpc-addr: "[::]:7000" has no TLS`,
		"tls.existingSecret=tls,options.admin-addr={tls::7000,:7001}": `options.admin-addr: ":7001" has no TLS`,
	} {
		if _, err := template(t, setting, "existingSecret=mine"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want %q in: %v", setting, want, err)
		}
	}
}

func TestTheChartTakesAddressesThatKeepItsTLS(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	pod := statefulSet(t, "tls.existingSecret=tls,tls.ports={redis,grpc}",
		"options.addr={127.0.0.1:6389,tls:0.0.0.0:7000},options.http-addr=0.0.0.0:7001,options.grpc-addr=").Spec.Template.Spec.Containers[0]
	if got := fmt.Sprint(pod.Ports); !strings.Contains(got, " 7000}") || !strings.Contains(got, " 7001}") || pod.port("grpc") != "" {
		t.Error(got)
	}
}

func TestTheChartKeepsTheTextOfFiles(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	files := map[string]string{
		"rules":    "# {{ ü }}\nrules:\n- match: {header: {X-V: 1.10, X-B: yes, X-C: 007}}\n  policy: {header: X-Plan, map: {yes: a, on: b}, default: a}\n",
		"policies": "---\npolicies:\n  007: {token-bucket: {capacity: 20, rate: 100/m}}",
	}
	settings := []string{"existingSecret=mine"}
	for name, text := range files {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		settings = append(settings, "--set-file="+name+"="+path)
	}
	data := render(t, settings...)["ConfigMap/stint"].Data
	for name, text := range files {
		if got := data[name+".yaml"]; got != text {
			t.Errorf("%s: %q, want %q", name, got, text)
		}
	}
}

func TestTheChartHasWhatTheRecipesName(t *testing.T) {
	if !hasHelm(t) {
		return
	}
	objects := render(t, "replicas=1", "options.grpc-addr=0.0.0.0:7002")
	ports := map[string]servicePort{}
	for _, p := range objects["Service/stint"].Spec.Ports {
		ports[p.Name] = p
	}
	pod := objects["StatefulSet/stint"].Spec.Template.Spec.Containers[0]
	if p := ports["grpc"]; p.Protocol != "grpc" || pod.port(p.Target) != "7002" {
		t.Errorf("the Service has %+v, and the pods %+v", p, pod.Ports)
	}
	if keys := slices.Sorted(maps.Keys(objects["Secret/stint"].Data)); !slices.Contains(keys, "password") || !slices.Contains(keys, "http-token") {
		t.Errorf("the Secret has %q", keys)
	}
	for file, want := range map[string]string{
		"istio.yaml":         "cluster_name: outbound|" + ports["grpc"].Port + "||stint.default.svc.cluster.local\n",
		"envoy-gateway.yaml": "url: stint.default.svc.cluster.local:" + ports["redis"].Port + "\n",
	} {
		if !strings.Contains(read(t, "docs/gateways/"+file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}
