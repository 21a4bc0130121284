//go:build kubernetes

package kubernetes

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/kubernetes/internal/ledger"
)

// A tolerance says whether an operation may fail requests of a class. None permits a wrong count.
type tolerance func(class string) bool

var (
	// flawless is for operations that stop no pod.
	flawless = only()
	planned  = only(ledger.Closed)
	// soleRestart is for the restart of the only pod, which leaves the Service without an endpoint for a moment.
	soleRestart = only(ledger.Closed, ledger.Refused, ledger.Unreachable)
	// outage also lets a failure mode answer.
	outage = only(ledger.Closed, ledger.Refused, ledger.Unreachable, ledger.Timeout, ledger.FailureMode, "CLUSTERDOWN", "INDETERMINATE")
)

func only(classes ...string) tolerance {
	return func(class string) bool { return slices.Contains(classes, class) }
}

// startClient starts a pod that has the client's program, with these fields added to its spec and its container.
func (n *namespace) startClient(name string, spec, container map[string]any) {
	n.t.Helper()
	application := map[string]any{"name": "client", "image": clientImage, "args": []string{"idle"}}
	// Without a request it would get almost no time on a busy machine.
	application["resources"] = map[string]any{"requests": map[string]any{"cpu": "10m"}}
	maps.Copy(application, container)
	whole := map[string]any{"containers": []any{application}, "restartPolicy": "Never", "securityContext": map[string]any{"fsGroup": 65532}}
	maps.Copy(whole, spec)
	manifest, err := json.Marshal(map[string]any{"apiVersion": "v1", "kind": "Pod", "metadata": map[string]any{"name": name}, "spec": whole})
	n.must("", err)
	n.must(run(bytes.NewReader(manifest), n.kubectlCommand("create", "-f", "-")...))
	n.kubectl("wait", "--for=condition=Ready", "pod/"+name, "--timeout=2m")
}

// A route says where the client runs, and how it reaches the release.
type route struct {
	from                        *namespace
	pod, protocol, addr, secret string
}

// routeFrom returns the route from a namespace to the Redis port of the Service.
func (r *release) routeFrom(n *namespace) route {
	r.t.Helper()
	if n.kubectl("get", "pod", "client", "--ignore-not-found") == "" {
		n.startClient("client", nil, nil)
	}
	host := r.name
	if n != r.namespace {
		host += "." + r.namespace.name
	}
	return route{n, "client", "redis", host + ":6390", r.secret(r.name, "password")}
}

func (via route) command(verb string, args ...string) []string {
	return via.from.kubectlCommand(slices.Concat([]string{"exec", "-i", via.pod, "-c", "client", "--", "/client", verb,
		"-protocol=" + via.protocol, "-addr=" + via.addr, "-secret=" + via.secret}, args)...)
}

// underLoad runs an operation under load through the Service.
func (r *release) underLoad(tolerated tolerance, operation func()) {
	r.t.Helper()
	r.underLoadVia(r.routeFrom(r.namespace), tolerated, operation)
}

// wantCounts checks that the release decides, and has the counts of its ledger.
func (r *release) wantCounts() {
	r.t.Helper()
	r.underLoad(flawless, func() {})
}

func (r *release) underLoadVia(via route, tolerated tolerance, operation func()) {
	r.t.Helper()
	accounts, err := json.Marshal(r.ledger)
	r.must("", err)
	ids := via.protocol != "envoy"
	argv := via.command("load", "-ledger="+string(accounts), fmt.Sprint("-ids=", ids))
	cmd := exec.Command(argv[0], argv[1:]...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	r.must("", err)
	stdout, err := cmd.StdoutPipe()
	r.must("", err)
	r.must("", cmd.Start())

	output := bufio.NewReader(stdout)
	line, _ := output.ReadString('\n') // an error shows as a missing report
	running := line == "running\n"
	// What the clients saw also helps to explain an operation that has failed.
	defer func() {
		r.t.Helper()
		stdin.Close()
		if running {
			line, _ = output.ReadString('\n')
		}
		exit := cmd.Wait()
		var report ledger.Report
		if err := json.Unmarshal([]byte(line), &report); err != nil || exit != nil {
			r.t.Errorf("the client has printed %q for a report, and ended with %v: %s", line, exit, &stderr)
			return
		}
		r.ledger = report.Ledger
		r.judge(report, tolerated)
	}()
	if !running {
		r.t.Fatal("the load has failed before the operation")
	}
	operation()
}

func (r *release) judge(report ledger.Report, tolerated tolerance) {
	r.t.Helper()
	summary := fmt.Sprintf("load: %d decisions, longest gap %v", report.Decided, report.LongestGap.Round(time.Millisecond))
	for _, class := range slices.Sorted(maps.Keys(report.Failures)) {
		f := report.Failures[class]
		summary += fmt.Sprintf(", %d × %s", f.Count, class)
		if !tolerated(class) {
			r.t.Errorf("%d × %s from %s to %s, such as: %s", f.Count, class, f.First.Format(time.TimeOnly), f.Last.Format(time.TimeOnly), f.Example)
		}
	}
	r.logf("%s", summary)
	if len(report.Violations) > 0 {
		r.t.Errorf("violations:\n%s", strings.Join(report.Violations, "\n"))
	}
}
