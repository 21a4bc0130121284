//go:build integration && !race

package packaging

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// pods renders the chart, and returns what it starts. The pods' volumes are in dir.
func pods(t *testing.T, dir string, settings ...string) (all []*container) {
	t.Helper()
	objects := render(t, append(settings, "options.shutdown-delay=0")...)
	var addresses []net.IP
	var hosts []string
	files := map[*container]map[string]string{}
	replicas := objects["StatefulSet/stint"].Spec.Replicas
	for i := range replicas + objects["StatefulSet/stint-shard2"].Spec.Replicas {
		set := []string{"stint", "stint-shard2"}[i/replicas]
		pod := objects["StatefulSet/"+set].pod()
		spec := pod.Spec.Containers[0]
		name := fmt.Sprintf("%s-%d", set, i%replicas)
		c := &container{host: name + ".stint-nodes", ip: loopback(), env: map[string]string{}, admin: spec.port("metrics")}
		for _, v := range spec.Env {
			c.env[v.Name] = strings.NewReplacer("$(POD)", name, ".default.svc:", ":").Replace(v.Value)
		}
		c.mounts = map[string]string{"/var/lib/stint": filepath.Join(dir, name)}
		for _, path := range []string{"/etc/stint", "/etc/shard", "/etc/pod", "/etc/secret"} {
			c.mounts[path] = t.TempDir()
		}
		files[c] = map[string]string{"/etc/pod/stint.yaml": pod.options(), "/etc/shard/members": objects["ConfigMap/"+set].Data["members"]}
		for name, text := range objects["ConfigMap/stint"].Data {
			files[c]["/etc/stint/"+name] = text
		}
		addresses, hosts = append(addresses, net.ParseIP(c.ip)), append(hosts, c.host+":", c.ip+":")
		all = append(all, c)
	}
	secret := map[string]string{}
	for name, text := range objects["Secret/stint"].Data {
		data, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		secret[name] = string(data)
	}
	certifies(t, secret, all[len(all)-1].host)
	// The chart's certificate is for names, and the nodes here have addresses.
	here := string(certificate(t, addresses...))
	secret["ca.crt"], secret["tls.crt"], secret["tls.key"] = here, here, here
	for _, c := range all {
		moved := strings.NewReplacer(append([]string{"0.0.0.0:", c.ip + ":", "/var/lib/stint", c.mounts["/var/lib/stint"]}, hosts...)...)
		for path, text := range files[c] {
			write(t, filepath.Join(c.mounts[filepath.Dir(path)], filepath.Base(path)), moved.Replace(text))
		}
		for name, text := range secret {
			write(t, filepath.Join(c.mounts["/etc/secret"], name), text)
		}
	}
	return all
}

// job runs a container of a Job's pod. moves are pairs of an address or path in it, and what that is here.
func job(t *testing.T, pod podTemplate, c containerSpec, moves ...string) (code int, output string) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range pod.Metadata.Annotations {
		if file, ok := strings.CutPrefix(name, "stint/"); ok {
			write(t, filepath.Join(dir, file), text)
		}
	}
	here := strings.NewReplacer(append(moves, "/etc/pod", dir, "/var/lib/stint", t.TempDir(), "$(POD)", c.variable("POD"))...)
	command := harness.Command{Env: []string{"STINT_TIMEOUT=1m"}}
	for _, arg := range c.Args {
		command.Args = append(command.Args, here.Replace(arg))
	}
	for _, variable := range imageVariables(t) {
		command.Env = append(command.Env, here.Replace(variable))
	}
	for _, v := range c.Env {
		command.Env = append(command.Env, v.Name+"="+here.Replace(v.Value))
	}
	code, stdout, stderr := harness.Run(t, command)
	return code, stdout + stderr
}

// TestTheChartsCheckRefusesWhatAServerWould runs the hook as before an installation, when there is no Secret.
func TestTheChartsCheckRefusesWhatAServerWould(t *testing.T) {
	needHelm(t)
	for settings, want := range map[string]string{
		"replicas=1": "",
		"tls.existingSecret=tls,users.existingSecret=users": "",
		"options.max-memroy=512MiB":                         "max-memroy",
		"policies.api.token-bucket.rate=often":              "policies.yaml",
	} {
		objects, files := render(t, "existingSecret=mine", settings), t.TempDir()
		for name, text := range objects["ConfigMap/stint-check-stint"].Data {
			write(t, filepath.Join(files, name), text)
		}
		pod := objects["Job/stint-check"].pod()
		code, out := job(t, pod, pod.Spec.Containers[0], "/etc/stint", files, "/etc/secret", t.TempDir(), "/etc/tls", t.TempDir(), "/etc/users", t.TempDir())
		if (code == 0) != (want == "") || !strings.Contains(out, want) {
			t.Errorf("%s: exit code %d, want %q in\n%s", settings, code, want, out)
		}
	}
}

// certifies checks that nodes accept the certificate in a secret, from both sides.
func certifies(t *testing.T, secret map[string]string, host string) {
	t.Helper()
	pair, err := tls.X509KeyPair([]byte(secret["tls.crt"]), []byte(secret["tls.key"]))
	if err != nil {
		t.Fatal(err)
	}
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM([]byte(secret["ca.crt"]))
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: authorities, KeyUsages: []x509.ExtKeyUsage{use}}); err != nil {
			t.Errorf("the chart's certificate: %v", err)
		}
	}
}

// TestTheChartStartsAServerThatGrowsToACluster runs one pod of the chart, and then three
// with the state of the first.
func TestTheChartStartsAServerThatGrowsToACluster(t *testing.T) {
	needHelm(t)
	dir := t.TempDir()
	t.Run("one pod, whose options override the image and the chart", func(t *testing.T) {
		one := pods(t, dir, "replicas=1", "policies.api.token-bucket.capacity=20", "policies.api.token-bucket.rate=1/h",
			"options.addr=0.0.0.0:7000", "options.admin-addr=0.0.0.0:7001", "options.dir=/var/lib/stint/moved", "options.requirepass=a-long-password")
		run(t, one...)
		if out := one[0].call(t, "LIMIT", "api", "alice"); !strings.Contains(out, "remaining  19") {
			t.Errorf("a request is answered by\n%s", out)
		}
		if out := one[0].call(t, "--addr", one[0].ip+":7000", "--requirepass", "a-long-password", "CONFIG", "GET", "dir"); !strings.Contains(out, "/moved") {
			t.Errorf("the directory is\n%s", out)
		}
	})
	three := pods(t, dir, "options.max-clients=1000000", "options.fail=open", "options.dir=/var/lib/stint/moved")
	run(t, three...)
	if out := three[2].call(t, "INSPECT", "api:alice"); !strings.Contains(out, "19") {
		t.Errorf("the cluster does not know what the single pod has decided:\n%s", out)
	}
	shareOneLimit(t, three)

	t.Run("the test and the backup reach the Service", func(t *testing.T) {
		objects, backups := render(t, "existingSecret=mine,backup.schedule=@daily,backup.keep=1"), t.TempDir()
		test, backup := objects["Pod/stint-test"].pod(), objects["CronJob/stint-backup"].pod()
		for _, pod := range []podTemplate{test, backup} {
			for _, c := range append(pod.Spec.InitContainers, pod.Spec.Containers...) {
				if code, out := job(t, pod, c, "=stint:", "="+three[1].ip+":", "/etc/secret", three[1].mounts["/etc/secret"], "/backup", backups); code != 0 {
					t.Errorf("%q: exit code %d\n%s", c.Args, code, out)
				}
			}
		}
		if names, _ := filepath.Glob(filepath.Join(backups, "*.backup")); len(names) != 1 {
			t.Errorf("the backups are %q", names)
		}
	})

	t.Run("the survivor of a quorum loss stays in the Service", func(t *testing.T) {
		probes := statefulSet(t, "options.fail=open").Spec.Template.Spec.Containers[0]
		passes := func(p probe) bool {
			r, err := http.Get("http://" + three[0].ip + ":" + probes.port(p.HTTP.Port) + p.HTTP.Path)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			return r.StatusCode == http.StatusOK
		}
		if !passes(probes.Readiness) { // the kubelet has asked before the loss, too
			t.Fatal("the pod is not ready")
		}
		for _, c := range three[1:] {
			c.process.Stop()
		}
		caughtUp := probes.Readiness
		caughtUp.HTTP.Path = "/readyz"
		testnet.Eventually(t, "the pod has noticed the loss", func() bool { return !passes(caughtUp) })
		if !passes(probes.Readiness) || !passes(probes.Liveness) {
			t.Error("the pod leaves the Service, or is restarted")
		}
	})
}
