//go:build integration && !race

package packaging

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
)

// container is how a file starts a container of the image.
type container struct {
	host   string            // name by which other containers reach it
	args   []string          // after the image's name
	env    map[string]string // beside the variables of the image
	mounts map[string]string // paths within the container, and where they are here

	admin   string // port of /readyz, if not 6381
	unready string // what /readyz says once it has started, if not ok

	ip        string
	variables []string // all that are set
	process   *harness.Process
}

// loopback is an address of this machine that nobody else uses.
func loopback() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

// run starts the server as each container does, and returns when all of them decide.
// Each has an address of the loopback network for itself, so that ports stay as they are.
func run(t *testing.T, containers ...*container) {
	t.Helper()
	var hosts []string
	for _, c := range containers {
		if c.ip == "" {
			c.ip = loopback()
		}
		hosts = append(hosts, c.host+":", c.ip+":")
	}
	for _, c := range containers {
		if c.mounts["/var/lib/stint"] == "" {
			c.mounts = map[string]string{"/var/lib/stint": t.TempDir()}
		}
		paths := []string{"0.0.0.0:", c.ip + ":"}
		for there, here := range c.mounts {
			paths = append(paths, there, here)
		}
		here := strings.NewReplacer(append(paths, hosts...)...)
		var args []string
		for _, arg := range c.args {
			args = append(args, here.Replace(arg))
		}
		for _, variable := range imageVariables(t) {
			c.variables = append(c.variables, here.Replace(variable))
		}
		for name, value := range c.env {
			c.variables = append(c.variables, name+"="+here.Replace(value))
		}
		p := harness.Launch(t, harness.Command{Args: args, Env: c.variables})
		c.process = p
		t.Cleanup(func() {
			p.Stop()
			if t.Failed() {
				t.Logf("the log of %s:\n%s", c.host, p.Log())
			}
		})
	}
	for _, c := range containers {
		var text string
		if !testnet.Await(testnet.Patience, func() bool {
			r, err := http.Get("http://" + c.ip + ":" + cmp.Or(c.admin, "6381") + "/readyz")
			if err != nil {
				text = err.Error()
				return false
			}
			defer r.Body.Close()
			body, _ := io.ReadAll(r.Body)
			text = string(body)
			return strings.Contains(text, cmp.Or(c.unready, "ok\n"))
		}) {
			t.Fatalf("%s does not get ready: %s", c.host, text)
		}
	}
}

// exec runs a command of stint within the container.
func (c *container) exec(t *testing.T, args ...string) (code int, output string) {
	t.Helper()
	code, stdout, stderr := harness.Run(t, harness.Command{Args: args, Env: append([]string{"STINT_TIMEOUT=1m"}, c.variables...)})
	return code, stdout + stderr
}

// call runs "stint call" within the container.
func (c *container) call(t *testing.T, args ...string) string {
	t.Helper()
	code, out := c.exec(t, append([]string{"call"}, args...)...)
	if code != 0 {
		t.Errorf("%q: exit code %d\n%s", args, code, out)
	}
	return out
}

// composeSecret is the value of each variable that a compose file requires.
const composeSecret = "a-long-secret"

// composed reads a compose file.
func composed(t *testing.T, path string) (containers []*container) {
	t.Helper()
	var file struct {
		Services map[string]struct {
			Image       string
			Command     []string
			Environment map[string]string
			Ports       []string
			Secrets     []string
			Volumes     []string
		}
		Secrets map[string]struct{ Environment string }
	}
	text := regexp.MustCompile(`\$\{\w+:\?.*?\}`).ReplaceAllString(read(t, path), composeSecret)
	if err := yaml.Unmarshal([]byte(text), &file); err != nil {
		t.Fatal(err)
	}
	exposed := " " + strings.Join(instructions(t, "EXPOSE"), " ") + " "
	for name, s := range file.Services {
		mounts := map[string]string{"/var/lib/stint": t.TempDir(), "/run/secrets": t.TempDir()}
		for _, secret := range s.Secrets {
			if file.Secrets[secret].Environment == "" {
				t.Errorf("%s: no variable provides the secret %s", path, secret)
			}
			write(t, filepath.Join(mounts["/run/secrets"], secret), composeSecret)
		}
		if s.Environment["STINT_REQUIREPASS"] != composeSecret {
			t.Errorf("%s: %s can start without a password, and would reject its host", path, name)
		}
		containers = append(containers, &container{host: name, args: s.Command, env: s.Environment, mounts: mounts})
		if len(s.Volumes) != 1 || !strings.HasSuffix(s.Volumes[0], ":/var/lib/stint") {
			t.Errorf("%s: the state of %s is not in a volume of its own: %q", path, name, s.Volumes)
		}
		for _, port := range s.Ports {
			parts := strings.Split(port, ":")
			if len(parts) != 3 || parts[0] != "127.0.0.1" || !strings.Contains(exposed, " "+parts[2]+" ") {
				t.Errorf("%s: port %q of %s is not a port of the image, published for this machine only", path, port, name)
			}
		}
	}
	return containers
}

func TestComposeStartsAServer(t *testing.T) {
	all := composed(t, "cmd/stint/package/compose.yaml")
	run(t, all...)
	const limit = "token-bucket:20:100/m"
	if out := all[0].call(t, "LIMIT", limit, "alice"); !strings.Contains(out, "remaining  19") {
		t.Errorf("a request is answered by\n%s", out)
	}
	check := ":6380/limit/" + strings.ReplaceAll(limit, "/", "%2F") + "/alice"
	wantResponse(t, all[0].ip+check, "", "HTTP 401")
	wantResponse(t, all[0].ip+check, composeSecret, "HTTP 200")
	wantResponse(t, all[0].ip+":6381/", "", "HTTP 200")
	wantResponse(t, all[0].ip+":6381/metrics", "", "HTTP 200")
}

func TestComposeStartsACluster(t *testing.T) {
	all := composed(t, "cmd/stint/package/compose.cluster.yaml")
	run(t, all...)
	shareOneLimit(t, all)
}

// shareOneLimit asks each of three nodes whether one more request may pass.
func shareOneLimit(t *testing.T, nodes []*container) {
	t.Helper()
	if len(nodes) != 3 {
		t.Fatalf("there are %d nodes, want 3", len(nodes))
	}
	for i, c := range nodes {
		if out := c.call(t, "LIMIT", "token-bucket:20:1/h", "alice"); !strings.Contains(out, fmt.Sprint("remaining  ", 19-i)) {
			t.Errorf("request %d, at %s, is answered by\n%s", i+1, c.host, out)
		}
	}
}
