//go:build unix

package e2e

import (
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// place is a server for what package contract has, and the place that it runs in.
func place(t *testing.T, args ...string) (*Server, *contract.Place) {
	t.Helper()
	s := start(t, append(args, "--enable-debug-command")...)
	return s, &contract.Place{Do: s.Dial().Do}
}

// everyPlace runs a test on a node that decides at once, and on one whose log has to have
// what it decides before it answers.
func everyPlace(t *testing.T, test func(t *testing.T, s *Server, p *contract.Place)) {
	t.Parallel()
	t.Run("none", func(t *testing.T) {
		s, p := place(t, "--durability", "none")
		test(t, s, p)
	})
	t.Run("strict", func(t *testing.T) {
		s := strict(t, t.TempDir(), "--enable-debug-command")
		test(t, s, &contract.Place{Do: s.Dial().Do})
	})
}

func runAll(t *testing.T, p *contract.Place, all []contract.Scenario) {
	for _, s := range all {
		t.Run(s.Name, func(t *testing.T) { p.Run(t, s) })
	}
}

func TestPolicies(t *testing.T) {
	everyPlace(t, func(t *testing.T, _ *Server, p *contract.Place) {
		runAll(t, p, contract.Algorithms())
		runAll(t, p, contract.Policies)
		t.Run("JITTER lengthens waits", func(t *testing.T) { contract.Jitter(t, p) })
	})
}

// TestOneConnectionReadsMapsAndTheOtherLists asks for the same policy in both protocols.
func TestOneConnectionReadsMapsAndTheOtherLists(t *testing.T) {
	t.Parallel()
	s := start(t, "--durability", "none")
	two, three := s.Dial(), s.Dial()
	three.Do("HELLO", "3")
	expect(t, two.Do("POLICY", "SET", "p", "token-bucket", "5", "1"), "OK")
	for _, args := range [][]string{{"POLICY", "GET", "p"}, {"STATS", "p"}} {
		list, _ := two.Do(args...).([]any)
		pairs, _ := three.Do(args...).(Map)
		if len(list) == 0 || contract.Text(list) != contract.Text([]any(pairs)) {
			t.Errorf("%q: %v and %v", args, list, pairs)
		}
	}
}
