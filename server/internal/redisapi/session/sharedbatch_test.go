package session

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// fullCluster is a cluster without room for scripts.
type fullCluster struct{ introspect.Cluster }

func (fullCluster) Script(store.ScriptOp, ...[]byte) ([]byte, store.Outcome, string) {
	return []byte{0}, store.Decided, ""
}

func (c fullCluster) attach(s *introspect.Server) { s.Cluster, s.Scripts.Cluster = c, c }

func TestSharedBatchesThatAreNotDecided(t *testing.T) {
	const d, n, u = store.Decided, store.NotApplied, store.Unknown
	const multi, queued, ran, open = "MULTI;INCR a;EXEC;", "+OK\r\n+QUEUED\r\n", "+ran\r\n", "*5\r\n"
	for _, c := range []struct {
		fates       []store.Outcome
		lines, want string
	}{
		{[]store.Outcome{d, n}, multi + multi + "EVAL x 0", queued + ran + queued + ran + ran},
		{[]store.Outcome{n}, multi + multi + "PING", queued + strings.Repeat(down, 5)},
		{[]store.Outcome{u}, multi + multi + "GET a", queued + unclear + queued + unclear + unclear},
		{[]store.Outcome{d, n}, "GET a;PING;" + multi + "EVAL x 0", ran + "+PONG\r\n" + queued + unclear + unclear},
		{[]store.Outcome{d, n}, "EVAL x 0;EVAL " + strings.Repeat("x", maxSharedBatchBytes) + " 0", ran + unclear},
	} {
		s, _, server := fated(t, policy.FailError, c.fates...)
		fullCluster{}.attach(server)
		if got, end := send(s, strings.Split(c.lines, ";")...); got != c.want || end {
			t.Errorf("%v, %.80s: %q, want %q", c.fates, c.lines, got, c.want)
		}
	}

	s, _, server := fated(t, policy.FailOpen, n)
	fullCluster{}.attach(server)
	got, _ := send(s, strings.Split("THROTTLE k 5 1/s;"+multi+"THROTTLE k 5 1/s", ";")...)
	if !strings.HasPrefix(got, open) || !strings.HasSuffix(got, queued+down+down) {
		t.Errorf("with a failure mode: %q", got)
	}
}

func TestSharedBatchesBoundEachReply(t *testing.T) {
	s, _, server := fated(t, policy.FailError)
	fullCluster{}.attach(server)
	for _, s.maxOutput = range []int{6, 5} {
		if got, end := send(s, "EVAL x 0", "EVAL x 0"); end != (s.maxOutput == 5) || end != (got == "") {
			t.Errorf("at most %d bytes: %q, closed: %v", s.maxOutput, got, end)
		}
	}
}

func TestAScriptThatIsNotReplicatedTravelsAsText(t *testing.T) {
	s, _, server := fated(t, policy.FailError)
	fullCluster{}.attach(server)
	reply, _ := send(s, "SCRIPT LOAD return")
	sha := strings.Fields(reply)[1]
	if got, _ := send(s, "SCRIPT EXISTS "+sha); got != "*1\r\n:1\r\n" {
		t.Errorf("SCRIPT EXISTS: %q", got)
	}
	for _, want := range []string{"return", sha} {
		r := store.Request{Args: words("EVALSHA " + sha + " 0"), Cmd: server.Commands.Named([]byte("evalsha")).Index()}
		server.Scripts.WithText(&r)
		if string(r.Args[1]) != want {
			t.Errorf("the leader gets %q, want %q", r.Args, want)
		}
		server.Scripts.Pin(sha, "return")
	}
}
