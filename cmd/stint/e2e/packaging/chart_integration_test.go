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

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

const chart = root + "/cmd/stint/package/helm"

// object is what the tests read of an object of Kubernetes.
type object struct {
	Kind     string
	Metadata metadata
	Data     map[string]string
	Spec     struct {
		Replicas    int
		Type        string
		Selector    map[string]any
		Ports       []servicePort
		Template    podTemplate
		JobTemplate struct {
			Spec struct{ Template podTemplate }
		} `yaml:"jobTemplate"`
		Ingress []struct {
			From  []map[string]map[string]map[string]string
			Ports []servicePort
		}
		podSpec `yaml:",inline"`
	}
}

type metadata struct {
	Name                string
	Labels, Annotations map[string]string
}

type podTemplate struct {
	Metadata metadata
	Spec     podSpec
}

type podSpec struct {
	Grace          int `yaml:"terminationGracePeriodSeconds"`
	Containers     []containerSpec
	InitContainers []containerSpec   `yaml:"initContainers"`
	NodeSelector   map[string]string `yaml:"nodeSelector"`
	Affinity       map[string]any
	Volumes        []map[string]any
	Security       map[string]any `yaml:"securityContext"`
	RuntimeClass   string         `yaml:"runtimeClassName"`
}

// pod is the pod that an object runs. It has no containers if there is none.
func (o object) pod() podTemplate {
	switch o.Kind {
	case "Pod":
		return podTemplate{o.Metadata, o.Spec.podSpec}
	case "CronJob":
		return o.Spec.JobTemplate.Spec.Template
	}
	return o.Spec.Template
}

// options is the pod's stint.yaml.
func (p podTemplate) options() string { return p.Metadata.Annotations["stint/stint.yaml"] }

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
	Resources struct{ Requests, Limits map[string]string }
	Security  map[string]any `yaml:"securityContext"`
	Startup   probe          `yaml:"startupProbe"`
	Liveness  probe          `yaml:"livenessProbe"`
	Readiness probe          `yaml:"readinessProbe"`
}

func (c containerSpec) port(name string) string {
	for _, p := range c.Ports {
		if p.Name == name {
			return p.Number
		}
	}
	return ""
}

func (c containerSpec) variable(name string) string {
	for _, v := range c.Env {
		if v.Name == name {
			return v.Value
		}
	}
	return ""
}

type probe struct {
	HTTP struct{ Scheme, Port, Path string } `yaml:"httpGet"`
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func needHelm(t *testing.T) {
	t.Helper()
	harness.NeedProgram(t, "helm")
}

// template runs helm. Unless the settings name a Secret, it takes most of its time to make keys.
func template(t *testing.T, settings ...string) ([]byte, error) {
	args := []string{"template", "stint", chart, "--namespace=default", "--set", "image=stint"}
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
	return decode(t, rendered)
}

func decode(t *testing.T, rendered []byte) map[string]object {
	t.Helper()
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
	needHelm(t)
	for _, tc := range []struct {
		settings, scheme string
		grace            int
	}{
		{"options.fail=closed", "HTTP", 20},
		{"options.fail=Open,options.shutdown-delay=1m30s,tls.existingSecret=tls", "HTTPS", 105},
		{"options.fail=local,options.shutdown-delay=30,tls.existingSecret=tls,tls.ports={grpc}", "HTTP", 45},
	} {
		pod := statefulSet(t, tc.settings).Spec.Template.Spec
		c := pod.Containers[0]
		got := fmt.Sprint(c.Startup.HTTP, c.Liveness.HTTP, c.Readiness.HTTP, pod.Grace)
		want := fmt.Sprintf("{%s metrics /healthz} {%[1]s metrics /healthz} {%[1]s metrics /readyz?rollout} %[2]d", tc.scheme, tc.grace)
		if got != want {
			t.Errorf("%s:\n got %s\nwant %s", tc.settings, got, want)
		}
	}
}

func TestOnlyFilesThatDoNotReloadRestartThePods(t *testing.T) {
	needHelm(t)
	const before, after = "policies.a.x=1,rules[0].name=a,envoyRules.a.domain=a", "policies.b.x=1,rules[0].name=b,envoyRules.b.domain=b"
	for _, tc := range []struct {
		before, after string
		restarts      bool
	}{
		{before, after, false},
		{before + ",options.watch=false", after + ",options.watch=false", true},
		{before, before + ",options.max-memory=256MiB", true},
		{"replicas=1", "replicas=5", false},
	} {
		if same := reflect.DeepEqual(statefulSet(t, tc.before).pod(), statefulSet(t, tc.after).pod()); same == tc.restarts {
			t.Errorf("from %s to %s: the pods stay: %v", tc.before, tc.after, same)
		}
	}
}

// reusedFrom04 takes away the values that chart 0.4.0 has not had.
const reusedFrom04 = "fullnameOverride=null,confirmRemoval=null,confirmNew=null,hasDefaults=null,runtimeClassName=null,podSecurityContext=null,securityContext=null,jobs=null"

// reused is what --reuse-values makes of the first chart's defaults.
const reused = "options.max-memory=384MiB,resources.requests.memory=1Gi,rules=null,envoyRules=null,httpToken=null,users=null,tls=null,shards=null,clusterPort=null," +
	"imagePullPolicy=null,serviceMonitorLabels=null,service=null,networkPolicy=null,backup=null,restore=null,nodeSelector=null,tolerations=null,affinity=null," +
	"priorityClassName=null,serviceAccountName=null,extraVolumes=null,extraVolumeMounts=null,extraEnv=null,podLabels=null,podAnnotations=null,topologySpreadConstraints=null," +
	reusedFrom04

// "helm upgrade --reuse-values" gives the templates none of the values that the installed chart has not had, and
// stores that chart's values again. So they outlast any number of such upgrades.
func TestTheValuesOfTheFirstChartAreEnough(t *testing.T) {
	needHelm(t)
	first, now := render(t, reused, "existingSecret=mine"), render(t, "existingSecret=mine,resources.requests.memory=1Gi")
	if !reflect.DeepEqual(first, now) || now["StatefulSet/stint"].pod().Spec.Containers[0].variable("STINT_HTTP_TOKEN_FILE") != "/etc/secret/http-token" {
		t.Errorf("with the first values: %+v\nwith today's: %+v", first, now)
	}
}

func TestMaxMemoryFollowsTheChartsMemoryLimit(t *testing.T) {
	needHelm(t)
	for _, tc := range []struct{ settings, options, request string }{
		{"resources.limits.memory=128Mi,resources.requests.memory=null,options.max-memory=", "{}", ""},
		{reused + ",resources.limits.memory=128Mi", "{}", ""},
		{reused + ",resources.limits=null", "max-memory: 384MiB", "1Gi"},
		{"resources=null", "max-memory: 384MiB", ""},
		{"resources.limits.memory=1.5G,options.max-memory=384MiB", "max-memory: 384MiB", ""},
	} {
		pod := statefulSet(t, tc.settings).pod()
		if request := pod.Spec.Containers[0].Resources.Requests["memory"]; pod.options() != tc.options+"\n" || request != tc.request {
			t.Errorf("%s: the options are %q and the request is %q, want %q and %q", tc.settings, pod.options(), request, tc.options, tc.request)
		}
	}
}

func TestOptionsThatReplaceTheChartsMembersFile(t *testing.T) {
	needHelm(t)
	for settings, want := range map[string]string{
		"options.join=a:7390":                    "0.0.0.0:7390||3",
		"options.bootstrap-expect=0":             "0.0.0.0:7390|stint-0.stint-nodes:7390,stint-1.stint-nodes:7390,stint-2.stint-nodes:7390|",
		"replicas=1,options.durability=interval": "||",
	} {
		objects := render(t, settings, "existingSecret=mine")
		c := objects["StatefulSet/stint"].pod().Spec.Containers[0]
		got := c.variable("STINT_RAFT_ADDR") + "|" + c.variable("STINT_JOIN") + "|" + c.variable("STINT_BOOTSTRAP_EXPECT")
		if _, resizes := objects["Job/stint-resize"]; got != want || resizes || c.variable("STINT_MEMBERS") != "" {
			t.Errorf("%s: the variables are %v, want %s; there is a resize hook: %v", settings, c.Env, want, resizes)
		}
	}
}

func TestTheChartTakesTheTypesThatToolsGiveIt(t *testing.T) {
	needHelm(t)
	set := statefulSet(t, "--set-string=replicas=5,shards=1", "global.a=1,enabled=true,podLabels.a=1,options.requirepass=12345678901234567,options.fail=null")
	if pod := set.pod(); set.Spec.Replicas != 5 || pod.options() != "requirepass: 12345678901234567\n" || pod.Metadata.Labels["a"] != "1" {
		t.Errorf("%d pods with %+v", set.Spec.Replicas, pod.Metadata)
	}
}

func TestTheChartReadsSwitchesThatComeAsText(t *testing.T) {
	needHelm(t)
	const switches = "clusterPort=%[1]s,serviceMonitor=%[1]s,httpToken.enabled=%[1]s,tls.mutual=%[1]s"
	for text, want := range map[string]bool{"false": false, "No": false, "0": false, "true": true, "On": true} {
		objects := render(t, "existingSecret=mine,tls.existingSecret=tls", "--set-string="+fmt.Sprintf(switches, text))
		if _, got := objects["ServiceMonitor/stint"]; got != want {
			t.Errorf("with %q, there is a ServiceMonitor: %v", text, got)
		}
		for _, name := range []string{"STINT_CLUSTER_ADDR", "STINT_HTTP_TOKEN_FILE", "STINT_TLS_CA"} {
			if got := objects["StatefulSet/stint"].pod().Spec.Containers[0].variable(name); (got != "") != want {
				t.Errorf("with %q, %s is %q", text, name, got)
			}
		}
	}
}

func TestTheChartRefusesValuesThatCannotWork(t *testing.T) {
	needHelm(t)
	for setting, want := range map[string]string{
		"tls.mutual=true":                       "tls.existingSecret",
		"tls.existingSecret=tls,tls.ports={ui}": `"ui" is not one of`,
		"options.admin-addr=127.0.0.1:6381":     `options.admin-addr: "127.0.0.1:6381" cannot be reached`,
		"options.shutdown-delay=long":           `"long" is not a duration`,

		"clusterPort=maybe":                        `clusterPort: "maybe" is neither true nor false`,
		"--set-string=enabled=false":               `enabled: "false" is text`,
		"--set-string=networkPolicy.enabled=false": "boolean",
		"--set-string=restore.enabled=false":       "boolean",
		"fullnameOverride=Limits":                  `fullnameOverride: "Limits" cannot name`,
		"policies.a.x=1,confirmRemoval=policies":   "policies is set, so take it off",

		"replicaCount=3":          "replicaCount",
		"tls.enabled=true":        "enabled",
		"options.max-memory=1GiB": "limit = 2 x max-memory + 256Mi",
		"options.max-memory=384MiB,resources.limits.memory=400M":                      "is not below",
		"restore.enabled=true,replicas=1,options.durability=interval":                 "only a cluster",
		"backup.schedule=@daily,users.existingSecret=users,options.requirepass-file=": "the Job has no password",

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
	needHelm(t)
	pod := statefulSet(t, "tls.existingSecret=tls,tls.ports={redis,grpc}",
		"options.addr={127.0.0.1:6389,tls:0.0.0.0:7000},options.http-addr=0.0.0.0:7001,options.grpc-addr=").Spec.Template.Spec.Containers[0]
	if got := fmt.Sprint(pod.Ports); !strings.Contains(got, " 7000}") || !strings.Contains(got, " 7001}") || pod.port("grpc") != "" {
		t.Error(got)
	}
}

func TestTheChartKeepsTheTextOfFiles(t *testing.T) {
	needHelm(t)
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
	needHelm(t)
	objects := render(t, "replicas=1", "options.grpc-addr=0.0.0.0:7002")
	ports := map[string]servicePort{}
	for _, p := range objects["Service/stint"].Spec.Ports {
		ports[p.Name] = p
	}
	pod := objects["StatefulSet/stint"].Spec.Template.Spec.Containers[0]
	if p := ports["grpc"]; p.Protocol != "grpc" || pod.port(p.Target) != "7002" {
		t.Errorf("the Service has %+v, and the pods %+v", p, pod.Ports)
	}
	if objects["Secret/stint"].Metadata.Annotations["helm.sh/resource-policy"] != "keep" {
		t.Error("an uninstall deletes the Secret")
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
