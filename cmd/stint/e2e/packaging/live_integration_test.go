//go:build integration && unix && !race

package packaging

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"maps"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The paths of what a release may have installed.
const (
	liveSets    = "/apis/apps/v1/namespaces/default/statefulsets/"
	liveMaps    = "/api/v1/namespaces/default/configmaps/"
	liveSecrets = "/api/v1/namespaces/default/secrets/"
)

// upgrade renders an upgrade against an API server that has these objects, by path, and nothing else.
func upgrade(t *testing.T, live map[string]string, settings string) ([]byte, error) {
	t.Helper()
	return upgradeRelease(t, live, "stint", chart, "--set=image=stint,existingSecret=mine,"+settings)
}

// upgradeRelease is upgrade for any arguments of "helm template". Without live objects, it renders as Argo CD does.
func upgradeRelease(t *testing.T, live map[string]string, args ...string) ([]byte, error) {
	t.Helper()
	replies := discovery()
	maps.Copy(replies, live)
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
	if live != nil {
		args = append(args, "--dry-run=server", "--disable-openapi-validation", "--is-upgrade")
	}
	cmd := exec.CommandContext(t.Context(), "helm", append([]string{"template"}, args...)...)
	cmd.Env = []string{"HOME=" + dir, "KUBECONFIG=" + filepath.Join(dir, "config")}
	return cmd.CombinedOutput()
}

// liveSet is a StatefulSet with one container. Its rollout is done if the revision is "new".
func liveSet(replicas int, annotations, container, revision string) string {
	return fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":"stint","annotations":{%s}},
		"spec":{"replicas":%d,"template":{"spec":{"containers":[{%s}]}}},"status":{"currentRevision":%q,"updateRevision":"new"}}`, annotations, replicas, container, revision)
}

const raftPort = `"ports":[{"name":"raft"}]`

func TestTheChartRefusesChangesThatWouldLoseKeysOrCrash(t *testing.T) {
	needHelm(t)
	const durable = "replicas=1,options.durability=interval"
	for _, tc := range []struct{ name, set, settings, refusal string }{
		{"stint-shard2", liveSet(3, "", raftPort, "new"), "shards=1", "stint shards remove"},
		{"stint-shard2", liveSet(3, "", raftPort, "new"), "shards=2", ""},
		{"stint", liveSet(1, "", `"ports":[]`, "new"), "replicas=3", "First upgrade with"},
		{"stint", liveSet(1, "", raftPort, "new"), "replicas=3", ""},
		{"stint", liveSet(1, "", raftPort, "new"), durable, ""},
		{"stint", liveSet(3, "", raftPort, "new"), durable, "a cluster of one"},
		{"stint", liveSet(1, `"stint/clustered":"true"`, raftPort, "new"), durable, "a cluster of one"},
		{"stint", liveSet(3, "", raftPort, "new"), "replicas=1,options.durability=", ""},
	} {
		if out, err := upgrade(t, map[string]string{liveSets + tc.name: tc.set}, tc.settings); (err == nil) != (tc.refusal == "") || !strings.Contains(string(out), tc.refusal) {
			t.Errorf("%s over %s: %v, want %q in\n%s", tc.settings, tc.set, err, tc.refusal, out)
		}
	}
}

func TestTheChartKeepsFilesWhileOldPodsNeedThem(t *testing.T) {
	needHelm(t)
	const old = raftPort + `,"env":[{"name":"STINT_RULES","value":"/etc/stint/rules.yaml"},{"name":"STINT_ENVOY_RULES","value":"/etc/envoy-rules"}]`
	for set, want := range map[string]string{liveSet(3, "", old, "new"): "ab", liveSet(3, "", raftPort, "old"): "ab", liveSet(3, "", raftPort, "new"): ""} {
		out, err := upgrade(t, map[string]string{
			liveSets + "stint":             set,
			liveMaps + "stint":             `{"apiVersion":"v1","kind":"ConfigMap","data":{"rules.yaml":"a"}}`,
			liveMaps + "stint-envoy-rules": `{"apiVersion":"v1","kind":"ConfigMap","data":{"api.yaml":"b"}}`,
		}, "confirmRemoval={rules,envoyRules.api}")
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		objects := decode(t, out)
		files := objects["ConfigMap/stint"].Data
		if got := files["rules.yaml"] + objects["ConfigMap/stint-envoy-rules"].Data["api.yaml"]; got != want {
			t.Errorf("over %s, the files are %q, want %q", set, got, want)
		}
		if args := objects["Job/stint-check"].pod().Spec.Containers[0].Args; len(args) != 3 {
			t.Errorf("an upgrade is checked by %q, which must need the Secrets", args)
		}
	}
}

func TestTheChartAdvertisesANameThatTheCertificateHas(t *testing.T) {
	needHelm(t)
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for names, want := range map[string]string{
		"*.stint-nodes *.stint-nodes.default.svc.cluster.local": "tls:$(POD).stint-nodes:6390",
		"*.stint-nodes *.stint-nodes.default.svc":               "tls:$(POD).stint-nodes.default.svc:6390",

		"stint.default.svc": "tls:$(POD).stint-nodes.default.svc:6390",
	} {
		leaf := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: strings.Fields(names)}
		der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, public, key)
		if err != nil {
			t.Fatal(err)
		}
		file := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
		out, err := upgrade(t, map[string]string{liveSecrets + "tls": `{"apiVersion":"v1","kind":"Secret","data":{"tls.crt":"` + file + `"}}`}, "tls.existingSecret=tls")
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if got := decode(t, out)["StatefulSet/stint"].pod().Spec.Containers[0].variable("STINT_CLIENT_ADVERTISE"); got != want {
			t.Errorf("with %s, Sentinel clients get %s, want %s", names, got, want)
		}
	}
}
