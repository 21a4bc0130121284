//go:build packages && unix

package conformance

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// application is a program of .ci/clients/packages. It gets its kind, its address and stint's, and serves a path for
// each way to use its limiter.
type application struct {
	kind, interpreter, program string
	urls                       sync.Map // by the route that the process uses
}

// TestFailureRuleOfThePackages runs the failure table on the Python and Node packages, with their defaults.
func TestFailureRuleOfThePackages(t *testing.T) {
	python, dir := os.Getenv("STINT_TEST_PYTHON"), os.Getenv("STINT_TEST_APPS")
	if python == "" || dir == "" {
		t.Fatal("the packages must be installed: run .ci/packages failure-rule")
	}
	var frontEnds []pairFrontEnd
	for _, app := range []*application{
		{kind: "WSGI", interpreter: python, program: filepath.Join(dir, "failures.py")},
		{kind: "ASGI", interpreter: python, program: filepath.Join(dir, "failures.py")},
		{kind: "Express", interpreter: "node", program: filepath.Join(dir, "failures.mjs")},
	} {
		frontEnds = append(frontEnds, pairFrontEnd{name: app.kind + " middleware", behaviour: ofFailOpen, send: app.send("/middleware"), prepare: app.start})
		// These raise the error, so their request does not run.
		for _, call := range []string{"limit", "reserve"} {
			frontEnds = append(frontEnds, pairFrontEnd{
				name: call + " under " + app.kind, behaviour: behaviour{resp: true, cancels: true}, send: app.send("/" + call),
				pairs: chargedInVain,
			})
		}
	}
	for _, f := range faults {
		f.on.process = true
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			f.run(t, "error", everyPair, frontEnds)
		})
	}
}

func (a *application) start(r *route) {
	cluster, addr := r.d.cluster, r.d.cluster.Addr()
	p := harness.Launch(r.d.t, harness.Command{Program: a.interpreter, Args: []string{a.program, a.kind, addr, r.node.Addr()}})
	cluster.Eventually(a.kind+" listens", func() bool {
		if !p.Running() {
			r.d.t.Fatalf("%s has ended:\n%s", p, p.Log())
		}
		conn, err := cluster.Dialer(harness.Operator)(context.Background(), "tcp", addr)
		return err == nil && conn.Close() == nil
	})
	a.urls.Store(r, "http://"+addr)
}

func (a *application) send(path string) func(*pairCell) []outcome {
	return func(c *pairCell) []outcome {
		url, _ := a.urls.Load(c.route)
		return c.inTurn(func(_ int, both [2]check) outcome {
			return c.postForOutcome(url.(string)+path, headerOf(both), nil)
		})
	}
}
