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

// composed reads a compose file. Variables have the value that the file gives them if
// they are not set.
func composed(t *testing.T, path string) (containers []*container) {
	t.Helper()
	var file struct {
		Services map[string]struct {
			Image       string
			Command     []string
			Environment map[string]string
			Ports       []string
			Volumes     []string
		}
	}
	text := regexp.MustCompile(`\$\{\w+:-(.*?)\}`).ReplaceAllString(read(t, path), `"$1"`)
	if err := yaml.Unmarshal([]byte(text), &file); err != nil {
		t.Fatal(err)
	}
	exposed := " " + strings.Join(instructions(t, "EXPOSE"), " ") + " "
	for name, s := range file.Services {
		containers = append(containers, &container{host: name, args: s.Command, env: s.Environment})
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

// TestTheImageServesOtherMachines starts the server with the variables of the image.
func TestTheImageServesOtherMachines(t *testing.T) {
	var args []string
	for _, variable := range imageVariables(t) {
		name, value, _ := strings.Cut(strings.TrimPrefix(variable, "STINT_"), "=")
		value = regexp.MustCompile(`:\d+$`).ReplaceAllString(value, ":0")
		if name == "DIR" {
			value = filepath.Join(t.TempDir(), "state")
		}
		args = append(args, "--"+strings.ToLower(strings.ReplaceAll(name, "_", "-"))+"="+value)
	}
	log, ok := starts(t, args...)
	if !ok || !strings.Contains(log, "everyone who can reach this address may use the server") {
		t.Errorf("%q: clients from outside the container are not served:\n%s", args, log)
	}
}

func TestComposeStartsAServer(t *testing.T) {
	all := composed(t, "cmd/stint/package/compose.yaml")
	run(t, all...)
	const limit = "token-bucket:20:100/m"
	if out := all[0].call(t, "LIMIT", limit, "alice"); !strings.Contains(out, "remaining  19") {
		t.Errorf("a request is answered by\n%s", out)
	}
	for _, path := range []string{":6380/limit/" + strings.ReplaceAll(limit, "/", "%2F") + "/alice", ":6381/", ":6381/metrics"} {
		r, err := http.Get("http://" + all[0].ip + path)
		if err != nil || r.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v, %v", path, r, err)
		}
		r.Body.Close()
	}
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
