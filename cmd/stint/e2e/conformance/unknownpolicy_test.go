//go:build (integration || packages) && unix && !race

package conformance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/health"
)

func TestStatusReportsUnknownPolicies(t *testing.T) { onTopologies(t, runUnknownPolicies) }

func runUnknownPolicies(t *testing.T, on topology) {
	f := files{
		rules:   []string{"{match: {host: gone-pro}, key: 'header:X-User', policy: gone@pro}"},
		domains: map[string]string{"plans": "{key: gone-pro, policy: gone@pro}", "pairs": "{key: k, policy: gone}"},
	}
	on.deploy(t, f, "open", func(t *testing.T, d *deployment) {
		node := &route{client: d.client, name: "node", d: d, node: d.entry}
		for _, r := range []*route{node, d.addSidecar()} {
			for _, frontEnd := range planFrontEnds {
				served := r == node || !frontEnd.scripted
				// A cluster's minutes are slow. The others reach its leader as one of these two does.
				needed := on.size == 1 || frontEnd.name == "CHECK" || frontEnd.name == "/check"
				if served && needed {
					reportUntilCallersStop(t, r, frontEnd)
				}
			}
		}
		reportUntilCreated(t, node)
	})
}

func unknownPolicyProblem(node *harness.Node) string {
	for _, p := range health.Judge(health.Info(node.Info("INFO"))) {
		if p.Name == "unknown_policy" {
			return p.Text
		}
	}
	return ""
}

func reportUntilCallersStop(t *testing.T, r *route, frontEnd planFrontEnd) {
	for range 2 { // the second check prolongs the report
		frontEnd.send(r.client, []string{"gone@pro"}, "alice")
		time.Sleep(40 * time.Second)
		reporting := []*harness.Node{r.node}
		if r.d.replicated() {
			reporting = append(reporting, r.d.nodes.Leader())
		}
		for _, node := range reporting {
			if got := unknownPolicyProblem(node); !strings.Contains(got, "they named 'gone', so") {
				t.Errorf("after %s at the %s, the status at %s says %q", frontEnd.name, r.name, node.Addr(), got)
			}
		}
	}
	time.Sleep(21 * time.Second)
	if got := unknownPolicyProblem(r.node); got != "" {
		t.Errorf("a minute after %s at the %s, the status says %q", frontEnd.name, r.name, got)
	}
}

func reportUntilCreated(t *testing.T, r *route) {
	for _, command := range []string{"USAGE typo k", "OVERRIDE SET typo k BLOCK", "GRANT typo k 1 ID order"} {
		_, err := r.do(command)
		if got := unknownPolicyProblem(r.node); err == nil || got != "" {
			t.Errorf("%s is no check, but gets %v, and the status says %q", command, err, got)
		}
	}
	checkAll := func() {
		for i := range 7 {
			_, _ = r.do("LIMIT", fmt.Sprint("p", i), "k")
		}
	}
	create := func(from, to int) {
		for i := from; i < to; i++ {
			_, err := r.do("POLICY SET", fmt.Sprint("p", i), "5 5/m")
			must(t, err)
		}
	}
	says := func(names string) {
		r.d.cluster.Eventually("the status names "+names, func() bool {
			checkAll()
			return strings.Contains(unknownPolicyProblem(r.node), "they named "+names+", so")
		})
	}
	says("'p0', 'p1', 'p2', 'p3', 'p4' and perhaps others")
	create(0, 5)
	says("'p5', 'p6'")
	began := time.Now()
	create(5, 7)
	r.d.cluster.Eventually("the status is healthy", func() bool { return unknownPolicyProblem(r.node) == "" })
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("the problem has outlasted the creation of the policies by %s", took)
	}
}
