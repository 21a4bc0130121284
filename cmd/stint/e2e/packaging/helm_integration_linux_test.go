//go:build integration && !race

package packaging

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// pods renders the chart, and returns what it starts. The pods' volumes are in dir.
func pods(t *testing.T, dir string, settings ...string) (all []*container) {
	t.Helper()
	objects := render(t, append(settings, "options.shutdown-delay=0")...)
	var addresses []net.IP
	replicas := objects["StatefulSet/stint"].Spec.Replicas
	for i := range replicas + objects["StatefulSet/stint-shard2"].Spec.Replicas {
		set := []string{"stint", "stint-shard2"}[i/replicas]
		spec := objects["StatefulSet/"+set].Spec.Template.Spec.Containers[0]
		c := &container{host: fmt.Sprintf("%s-%d.stint-nodes", set, i%replicas), ip: loopback(), env: map[string]string{}, admin: spec.port("metrics")}
		name, _, _ := strings.Cut(c.host, ".")
		for _, arg := range spec.Args {
			c.args = append(c.args, strings.ReplaceAll(arg, "$(POD)", name))
		}
		for _, v := range spec.Env {
			c.env[v.Name] = v.Value
		}
		c.mounts = map[string]string{"/var/lib/stint": filepath.Join(dir, name), "/etc/stint": t.TempDir(), "/etc/secret": t.TempDir()}
		addresses = append(addresses, net.ParseIP(c.ip))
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
		moved := strings.NewReplacer("0.0.0.0:", c.ip+":", "/var/lib/stint", c.mounts["/var/lib/stint"])
		for name, text := range objects["ConfigMap/stint"].Data {
			write(t, filepath.Join(c.mounts["/etc/stint"], name), moved.Replace(text))
		}
		for name, text := range secret {
			write(t, filepath.Join(c.mounts["/etc/secret"], name), text)
		}
	}
	return all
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

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestTheChartStartsAServerThatGrowsToACluster runs one pod of the chart, and then three
// with the state of the first.
func TestTheChartStartsAServerThatGrowsToACluster(t *testing.T) {
	if !hasHelm(t) {
		return
	}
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

	t.Run("the survivor of a quorum loss stays in the Service, but would hold up a rollout", func(t *testing.T) {
		for _, c := range three[1:] {
			c.process.Stop()
		}
		probes := statefulSet(t, "options.fail=open").Spec.Template.Spec.Containers[0]
		passes := func(p probe) bool {
			r, err := http.Get("http://" + three[0].ip + ":" + probes.port(p.HTTP.Port) + p.HTTP.Path)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			return r.StatusCode == http.StatusOK
		}
		testnet.Eventually(t, "the startup probe fails without a quorum", func() bool { return !passes(probes.Startup) })
		if !passes(probes.Readiness) || !passes(probes.Liveness) {
			t.Error("the pod leaves the Service, or is restarted")
		}
	})
}
